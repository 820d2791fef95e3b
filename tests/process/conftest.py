"""Fixtures for tests with real agent processes."""

from pyconsul.testing.fixtures import one_server, shared_server, shared_servers, three_servers

__all__ = ["one_server", "shared_server", "shared_servers", "three_servers"]
