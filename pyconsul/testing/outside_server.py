"""Runs tests that were written for the in-memory server against an external Consul, as with ``pytest --consul=env``."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pyconsul.client.blocking import Client
from pyconsul.testing.memory_server import TestServer


class OutsideServer(TestServer):
    """A ``TestServer`` for an external Consul.

    Tests that move its clock, inject faults or read ``asked`` are skipped.
    """

    def __init__(self, address: str) -> None:
        self.address = address
        self.url = address if "://" in address else f"http://{address}"

    def __getattr__(self, name: str) -> Any:
        """Skips the current test if it needs an attribute that only the in-memory server has."""
        if name in ("_app", "_clock", "_running"):
            pytest.skip("only the server in memory can do this: run it without --consul")
        raise AttributeError(name)


@contextmanager
def emptied(address: str) -> Iterator[TestServer]:
    """Provides an external server to a test, and afterwards deletes all keys and the test's sessions and services.

    If the KV store is not empty at the start, the test fails and nothing is deleted.
    """
    found = OutsideServer(address)
    with found.client as client:
        keys = client.kv.keys()
        if keys:
            pytest.fail(f"tests delete all keys, and the store at {address} holds some ({keys[0]}): use an empty one")
        sessions, services = _sessions(client), _services(client)
        try:
            yield found
        finally:
            # Delete the keys before the sessions, so that no lock-delay is left for the next test.
            client.kv.delete_all("")
            for session in _sessions(client) - sessions:
                client.request("PUT", f"/v1/session/destroy/{session}")
            for service in _services(client) - services:
                client.services.deregister(service)


def _sessions(client: Client) -> set[str]:
    return {session["ID"] for session in client.request("GET", "/v1/session/list").json_objects()}


def _services(client: Client) -> set[str]:
    return set(client.request("GET", "/v1/agent/services").json_object())
