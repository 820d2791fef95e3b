"""Measures what labelled containers cost on one host.

    python -m compat.platforms.docker_engine.many_services 30 300

For each number of containers, it prints the idle plugin's share of a core, whether the service's index has moved
meanwhile, and the time from starting ``docker stop`` until the container's address has left the agent's DNS.
"""

import argparse
import json
import os
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stdout
from functools import partial
from pathlib import Path

from compat.platforms.docker_engine import package
from compat.platforms.docker_engine.plugin import PluginHost, plugin_hosts
from tests.kit.processes import wait_for

STOPS = 9
SETTLE_SECONDS = 470
"""An agent writes the first output of each new check within one and a half times ``check_update_interval``."""
STOP_AND_ASK = """
import subprocess, sys, time, dns.message, dns.query
name = sys.argv[1]
def resolves():
    query = dns.message.make_query(f"{name}.web.service.consul", "A")
    return dns.query.udp(query, "127.0.0.1", port=8600, timeout=10).answer
assert resolves()
began = time.monotonic()
stop = subprocess.Popen(["docker", "stop", "-t", "2", name], stdout=subprocess.DEVNULL)
while resolves():
    time.sleep(0.005)
print(time.monotonic() - began)
stop.wait()
"""
"""The container ignores the signal, so the time is that of the plugin's reaction to it, not to the container's end."""


def ask(host: PluginHost, *options: str) -> str:
    return host.engine.run("curl", "-fsS", *options, "http://127.0.0.1:8500/v1/health/service/web?passing").stdout


def index(host: PluginHost) -> int:
    return int(ask(host, "--output", "/dev/null", "--write-out", "%header{x-consul-index}"))


def plugin_seconds(host: PluginHost) -> float:
    fields = host.engine.run("sh", "-c", "cat /proc/$(cat /run/helper.pid)/stat").stdout.rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def start(host: PluginHost, number: int) -> None:
    labels = ("--label=pyconsul.service.web=80", f"--label=pyconsul.service.web.tag.c{number}")
    host.docker("run", "--detach", f"--name=c{number}", "--network=prod_net", *labels, "busybox", "httpd", "-f")


def measure(host: PluginHost, count: int, idle_seconds: float) -> str:
    wait_for("all containers pass", lambda: len(json.loads(ask(host))) == count, 300)
    time.sleep(SETTLE_SECONDS if count else 0)
    first_index, first_seconds = index(host), plugin_seconds(host)
    time.sleep(idle_seconds)
    share, has_moved = (plugin_seconds(host) - first_seconds) / idle_seconds, index(host) != first_index
    line = f"{count} containers: {share:.1%} of a core, the index has {'' if has_moved else 'not '}moved"
    delays = []
    for number in range(min(STOPS, count)):
        delays.append(float(host.engine.run(sys.executable, "-c", STOP_AND_ASK, f"c{number}").stdout) * 1000)
        host.docker("start", f"c{number}")
        wait_for("the container is back", lambda: len(json.loads(ask(host))) == count)
    return line + (f", stop to DNS {statistics.median(delays):.0f} ms, at most {max(delays):.0f} ms" if delays else "")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("counts", type=int, nargs="+")
    parser.add_argument("--idle-seconds", type=float, default=60)
    parser.add_argument("--internal", action="store_true", help="use a network in which the agent probes no port")
    options, results = parser.parse_args(), sys.stdout
    with tempfile.TemporaryDirectory() as name, redirect_stdout(sys.stderr):
        package.write_image(image := Path(name, "image.tar"))
        with plugin_hosts(Path(name), package.fetched_engine("current"), image, ("-log-level=INFO",)) as (host, *_):
            host.create_network("prod_net", "--subnet=10.77.0.0/20", f"--internal={options.internal}")
            started = 0
            for count in sorted(options.counts):
                with ThreadPoolExecutor(4) as pool:
                    list(pool.map(partial(start, host), range(started, count)))
                started = count
                print(measure(host, count, options.idle_seconds), file=results, flush=True)


if __name__ == "__main__":
    main()
