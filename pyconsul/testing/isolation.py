"""Keeps tests away from the user's own agent, by replacing the environment variables that clients read."""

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
"""The server address of each active fixture, by fixture name, with the newest last."""
_ended: list[str] = []
"""The server addresses of the fixtures that were torn down during the current test."""
_users: dict[str, str] = {}
"""The user's own values of ``VARIABLES``, saved before the first fixture replaced them."""


def users_variables() -> dict[str, str]:
    return _users if _running else {name: os.environ[name] for name in VARIABLES if name in os.environ}


def replace(patch: pytest.MonkeyPatch, values: Mapping[str, str]) -> None:
    """Sets the Consul client environment variables in ``values``, and unsets the rest of ``VARIABLES``."""
    for name in VARIABLES:
        if name in values:
            patch.setenv(name, values[name])
        else:
            patch.delenv(name, raising=False)


def _name_the_newest() -> None:
    """Points the environment at the newest active fixture's server, or restores the user's variables if none is active.

    Undoing each change would not work, because fixtures of different scopes do not end in reverse order.
    """
    replace(pytest.MonkeyPatch(), {ADDRESS: list(_running.values())[-1]} if _running else _users)


@contextmanager
def serving(fixture: str, address: str) -> Iterator[None]:
    """Points the Consul environment variables at a fixture's server during a ``with`` block.

    The block should span the fixture's whole life, so that it covers the teardown of dependent fixtures too.
    """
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
    """Points ``CONSUL_HTTP_ADDR`` at the server of the fixture that a test uses, in case several servers are running.

    An address that the test's own fixtures have set is left alone.
    """
    _ended.clear()
    used = [_running[name] for name in fixtures if name in _running]
    with pytest.MonkeyPatch.context() as patch:
        if used and os.environ.get(ADDRESS) in {_users.get(ADDRESS), *_running.values()} - set(used):
            replace(patch, {ADDRESS: used[0]})
        yield
    # The test's `monkeypatch` may have restored the address of a server that has stopped since.
    if os.environ.get(ADDRESS) in _ended:
        _name_the_newest()
