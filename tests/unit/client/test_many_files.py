"""The client in programs with many open files."""

from __future__ import annotations

import os
import resource

import pytest

from pyconsul import Client
from pyconsul.testing.memory_server import server

OPEN = 1100
"""Above what ``select`` knows."""


def test_a_connection_with_a_high_file_descriptor_is_reused() -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard < 2 * OPEN:
        pytest.skip(f"this user may open {hard} files only")
    with server() as consul:
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, 2 * OPEN), hard))
        opened = [os.open(os.devnull, os.O_RDONLY) for _ in range(OPEN)]
        try:
            client = Client(consul.url)
            client.kv["a"] = "1"
            assert client.kv["a"] == b"1"
        finally:
            for each in opened:
                os.close(each)
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
