"""Statistics for ``agent/self`` and ``pyconsul info``, as texts by section and name."""

import os
import platform
import sys
import threading

from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local.services import LocalServices
from pyconsul.local.state import LocalState
from pyconsul.model.sync import SYNC_ERROR
from pyconsul.version import CONSUL_API_VERSION

_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm"}

Stats = dict[str, dict[str, str]]


def agent_stats(local: LocalServices, role: Stats, lan: GossipPool, wan: GossipPool | None) -> Stats:
    """Returns all sections of the agent's statistics. ``role`` has those that differ between servers and clients."""
    stats: Stats = {
        "agent": local_stats(local.state),
        "build": {"prerelease": "", "revision": "", "version": CONSUL_API_VERSION, "version_metadata": ""},
        **role,
        "runtime": runtime_stats(),
        "serf_lan": lan.stats(),
    }
    if problem := local.sync.problem():
        stats["agent"][SYNC_ERROR] = problem
    if wan is not None:
        stats["serf_wan"] = wan.stats()
    return stats


def runtime_stats() -> dict[str, str]:
    """Returns the section ``runtime`` of the agent's statistics. ``goroutines`` is the number of threads."""
    machine = platform.machine()
    return {
        "arch": _ARCHITECTURES.get(machine, machine),
        "cpu_count": str(os.cpu_count() or 1),
        "goroutines": str(threading.active_count()),
        "max_procs": str(os.cpu_count() or 1),
        "os": sys.platform,
        "version": f"python{platform.python_version()}",
    }


def local_stats(state: LocalState) -> dict[str, str]:
    """Returns the section ``agent`` of the statistics: the numbers of local services and checks."""
    kinds = [check.definition.kind for check in state.checks.values()]
    return {
        "check_monitors": str(kinds.count("script")),
        "check_ttls": str(kinds.count("ttl")),
        "checks": str(len(state.checks)),
        "services": str(len(state.services)),
    }
