"""The program behind processes_forking.py: it imports an agent's modules once, and forks ``pyconsul`` on request.

Its stdin is a socket; it exits when that closes. A request is JSON, with the descriptors of stdout and stderr.
The response is the ID of the new process.
"""

import gc
import json
import logging
import os
import runpy
import socket
import sys
from importlib.util import find_spec

from pyconsul.agent.process.lazy_modules import LARGE, OF_ALL_AGENTS, OF_SERVERS
from pyconsul.system.lazy_import import preload

AT_THE_START = (
    "pyconsul_cli.main", "pyconsul_cli.commands.agent", "pyconsul.agent.main", "pyconsul.agent.open_server",
    "pyconsul.agent.open_client",
)  # fmt: skip
OPTIONAL = ("uvloop", "re2")
REQUEST_BYTES_MAX = 1 << 20


def fork_orphan() -> int:
    """Like ``os.fork``, but through a parent that has exited when this returns an ID."""
    read_end, write_end = os.pipe()
    try:
        if parent := os.fork():
            assert os.waitpid(parent, 0)[1] == 0, "the second fork has failed"
            return int(os.read(read_end, 32))
        if orphan := os.fork():
            os.write(write_end, b"%d" % orphan)
            os._exit(0)
        return 0
    finally:
        os.close(read_end)
        os.close(write_end)


def serve() -> None:
    """Returns only in a new process, which then has what was requested."""
    with socket.socket(fileno=os.dup(0)) as tests:
        tests.send(b"ready")
        while True:
            request, outputs, _, _ = socket.recv_fds(tests, REQUEST_BYTES_MAX, 2)
            if not request:
                os._exit(0)
            if not (pid := fork_orphan()):
                break
            for descriptor in outputs:
                os.close(descriptor)
            tests.send(b"%d" % pid)
    for number, descriptor in enumerate([os.open(os.devnull, os.O_RDWR), *outputs]):
        os.dup2(descriptor, number)
        os.close(descriptor)
    sys.argv[1:], folder, environment = json.loads(request)
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(environment)


if __name__ == "__main__":
    gc.disable()
    preload(
        (*AT_THE_START, *OF_ALL_AGENTS, *OF_SERVERS, *LARGE, *filter(find_spec, OPTIONAL)), logging.getLogger(__name__)
    )
    gc.freeze()
    gc.enable()
    serve()
    runpy.run_module("pyconsul_cli", run_name="__main__", alter_sys=True)
