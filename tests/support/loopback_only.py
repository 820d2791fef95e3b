"""Refuses to resolve any host but loopback. Python's HTTP clients resolve each host, IP addresses too.

As ``sitecustomize``, it does so in child processes.
"""

import os
import re
import socket

REFUSED = "PYCONSUL_TEST_REFUSED_HOSTS"
"""The variable with the file to which the hosts are added: the program under test may catch the error."""

_getaddrinfo = socket.getaddrinfo


def getaddrinfo(host, *arguments, **options):
    if not re.fullmatch(r"127(\.\d+){3}|::1|localhost", os.fsdecode(host or "localhost")):
        with open(os.environ[REFUSED], "a") as file:  # noqa: PTH123 - pathlib would slow down each process
            file.write(f"{host}\n")
        raise OSError(f"tests connect only to loopback, not to {host}")
    return _getaddrinfo(host, *arguments, **options)


if __name__ == "sitecustomize":
    socket.getaddrinfo = getaddrinfo
