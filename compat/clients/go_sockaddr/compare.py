"""Makes a random host of an empty network namespace, and prints what both sides make of random templates, as JSON.

unshare --net python -m compat.clients.go_sockaddr.compare PROGRAM SEED TEMPLATES
"""

import json
import subprocess
import sys
from random import Random

from compat.clients.go_sockaddr import generated
from pyconsul.config.addresses import HostNetwork
from pyconsul.config.interfaces import host_interfaces
from pyconsul.config.templates.sockaddr import INSERTION_SORT_MAX, evaluate
from pyconsul.errors import ConfigError


def ours(template: str) -> str | None:
    try:
        return evaluate(template, HostNetwork())
    except ConfigError:
        return None


def main(program: str, seed: int, count: int) -> None:
    if host_interfaces():
        sys.exit("this network namespace is not empty")
    random, is_large = Random(seed), seed % 5 == 0
    commands = generated.host(random, 40 if is_large else random.randint(1, INSERTION_SORT_MAX - 2))
    subprocess.run(["ip", "-batch", "-"], input="\n".join(commands) + "\n", text=True, check=True)
    templates = [generated.template(random, is_large) for _ in range(count)]
    before = None
    while before != (before := host_interfaces()):  # the kernel sets some flags later
        theirs = json.loads(subprocess.check_output([program], input=json.dumps(templates), text=True))
        results = list(zip(templates, theirs, map(ours, templates), strict=True))
    print(json.dumps({"host": commands, "results": results}))


if __name__ == "__main__":
    main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
