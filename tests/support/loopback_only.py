"""Refuses to resolve any host but loopback, and to connect to one.

As ``sitecustomize``, it does so in child processes.
"""

import os
import re
import socket

REFUSED = "PYCONSUL_TEST_REFUSED_HOSTS"
"""The variable with the file to which the hosts are added: the program under test may catch the error."""

_getaddrinfo, _connect = socket.getaddrinfo, socket.socket.connect


def _require_loopback(host):
    name = os.fsdecode(host or "localhost")
    if not re.fullmatch(r"127(\.\d+){3}|::1|localhost", name):
        with open(os.environ[REFUSED], "a") as file:  # noqa: PTH123 - pathlib would slow down each process
            file.write(f"{name}\n")
        raise OSError(f"tests connect only to loopback, not to {name}")


def getaddrinfo(host, *arguments, **options):
    _require_loopback(host)
    return _getaddrinfo(host, *arguments, **options)


def connect(connection, address):
    if connection.family != socket.AF_UNIX and connection.type == socket.SOCK_STREAM:
        _require_loopback(address[0])
    return _connect(connection, address)


if __name__ == "sitecustomize":
    socket.getaddrinfo, socket.socket.connect = getaddrinfo, connect
