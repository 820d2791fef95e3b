"""Keeps tests away from the user's own agent, by replacing the environment variables that clients read."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

import pytest

ADDRESS = "CONSUL_HTTP_ADDR"
VARIABLES = (
    ADDRESS, "CONSUL_HTTP_TOKEN", "CONSUL_HTTP_TOKEN_FILE", "CONSUL_HTTP_AUTH", "CONSUL_HTTP_SSL",
    "CONSUL_HTTP_SSL_VERIFY", "CONSUL_CACERT", "CONSUL_CAPATH", "CONSUL_CLIENT_CERT", "CONSUL_CLIENT_KEY",
    "CONSUL_TLS_SERVER_NAME", "CONSUL_GRPC_ADDR", "CONSUL_NAMESPACE", "CONSUL_PARTITION",
)  # fmt: skip

_running: dict[str, str] = {}
"""The address of each fixture that is in ``serving``."""
_ended: list[str] = []
"""The addresses of those that have ended during this test."""
_users: dict[str, str] = {}
"""The variables before the first of them."""


def users_variables() -> dict[str, str]:
    return _users if _running else {name: os.environ[name] for name in VARIABLES if name in os.environ}


def replace(patch: pytest.MonkeyPatch, values: Mapping[str, str]) -> None:
    """Sets these variables, and unsets the others."""
    for name in VARIABLES:
        if name in values:
            patch.setenv(name, values[name])
        else:
            patch.delenv(name, raising=False)


def _name_the_newest() -> None:
    """Nothing is undone in reverse: fixtures of different scopes do not end in that order."""
    replace(pytest.MonkeyPatch(), {ADDRESS: list(_running.values())[-1]} if _running else _users)


@contextmanager
def serving(fixture: str, address: str) -> Iterator[None]:
    """Isolates for the whole life of a fixture, which includes the teardown of the fixtures that are built on it."""
    global _users
    _users = users_variables()
    _running[fixture] = address
    _name_the_newest()
    try:
        yield
    finally:
        _running.pop(fixture, None)
        _ended.append(address)
        _name_the_newest()


@contextmanager
def for_test(fixtures: Sequence[str]) -> Iterator[None]:
    """Of several running servers, names the one that a test uses. An address that its own fixtures have set stays."""
    _ended.clear()
    used = [_running[name] for name in fixtures if name in _running]
    with pytest.MonkeyPatch.context() as patch:
        if used and os.environ.get(ADDRESS) in {_users.get(ADDRESS), *_running.values()} - set(used):
            replace(patch, {ADDRESS: used[0]})
        yield
    if os.environ.get(ADDRESS) in _ended:  # the test's ``monkeypatch`` has put it back
        _name_the_newest()
