"""Detects missing loopback addresses. Linux has all of 127.0.0.0/8, but macOS has only 127.0.0.1 by default."""

import errno
import socket
from collections.abc import Iterable


def is_missing(host: str) -> bool:
    """Whether this is a loopback address that the machine does not have."""
    if not host.startswith("127."):
        return False
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
    except OSError as error:
        return error.errno == errno.EADDRNOTAVAIL
    return False


def missing_advice(hosts: Iterable[str]) -> str:
    """Returns instructions for adding the loopback addresses in ``hosts`` that this machine lacks, or "" if none."""
    missing = list(filter(is_missing, hosts))
    if not missing:
        return ""
    if len(missing) == 1:
        return f"This machine lacks a loopback address. On macOS, add it: sudo ifconfig lo0 alias {missing[0]}"
    command = f"for ip in {' '.join(missing)}; do sudo ifconfig lo0 alias $ip; done"
    return f"This machine lacks loopback addresses. On macOS, add them: {command}"
