"""``/v1/agent/host``: the current state of this host. Values that the platform does not provide are left out."""

import os
import platform
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pyconsul.api.call import Call
from pyconsul.api.endpoint import AgentEndpoint, Route
from pyconsul.api.schemas import ANY_OBJECT
from pyconsul.codec.duration import SECOND
from pyconsul.net.http.response import Response, json_response

KIBIBYTE = 1024


def host(call: Call) -> Response:
    """Reports the host's memory, CPUs, operating system and root file system.

    Sizes are in bytes and times in seconds, except for ``CollectionTime``, which is in nanoseconds since 1970.
    """
    now_seconds = call.api.clock.wall()
    return json_response(
        {
            "Memory": _memory(),
            "CPU": _processors(),
            "Host": _host(now_seconds),
            # Windows has no statvfs, and the test server runs there too.
            "Disk": _disk("/") if hasattr(os, "statvfs") else None,
            "CollectionTime": int(now_seconds * SECOND),
            "Errors": None,
        }
    )


def _memory() -> dict[str, Any]:
    sizes = {}
    for line in _lines("/proc/meminfo"):
        name, _, rest = line.partition(":")
        words = rest.split()
        if words and words[0].isdigit():
            sizes[name] = int(words[0]) * (KIBIBYTE if words[1:] == ["kB"] else 1)
    total, available = sizes.get("MemTotal", 0), sizes.get("MemAvailable", 0)
    used = total - available
    return {
        "total": total,
        "available": available,
        "used": used,
        "usedPercent": 100 * used / total if total else 0.0,
        "free": sizes.get("MemFree", 0),
        "buffers": sizes.get("Buffers", 0),
        "cached": sizes.get("Cached", 0),
        "swapTotal": sizes.get("SwapTotal", 0),
        "swapFree": sizes.get("SwapFree", 0),
    }


def _processors() -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = []
    for line in _lines("/proc/cpuinfo"):
        name, _, value = (part.strip() for part in line.partition(":"))
        if name == "processor" and value.isdigit():
            found.append({"cpu": int(value), "cores": 1})
        elif found and name == "model name":
            found[-1]["modelName"] = value
        elif found and name == "vendor_id":
            found[-1]["vendorId"] = value
        elif found and name == "cpu MHz":
            found[-1]["mhz"] = float(value)
    return found


def _host(now_seconds: float) -> dict[str, Any]:
    uname = platform.uname()
    facts: dict[str, Any] = {
        "hostname": uname.node,
        "os": sys.platform,
        "platform": platform.system().lower(),
        "kernelVersion": uname.release,
        "kernelArch": uname.machine,
    }
    uptime = next(_lines("/proc/uptime"), "").split()
    if uptime:
        facts["uptime"] = int(float(uptime[0]))
        facts["bootTime"] = int(now_seconds) - facts["uptime"]
    return facts


def _disk(path: str) -> dict[str, Any]:
    found = os.statvfs(path)
    total, free = found.f_blocks * found.f_frsize, found.f_bavail * found.f_frsize
    used = (found.f_blocks - found.f_bfree) * found.f_frsize
    return {
        "path": path,
        "total": total,
        "free": free,
        "used": used,
        "usedPercent": 100 * used / (used + free) if used + free else 0.0,
        "inodesTotal": found.f_files,
        "inodesFree": found.f_ffree,
        "inodesUsed": found.f_files - found.f_ffree,
    }


def _lines(path: str) -> Iterator[str]:
    try:
        yield from Path(path).read_text("utf-8", "replace").splitlines()
    except OSError:
        return  # the platform has no such file


ROUTES = (
    Route(
        "/v1/agent/host",
        GET=AgentEndpoint(
            host, "Memory, processors and disk of this host", "operator:read", response_schema=ANY_OBJECT
        ),
    ),
)
