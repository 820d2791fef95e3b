"""Fixtures for tests with real agent processes."""

from tests.kit.processes_cluster import one_server, shared_server, shared_servers, three_servers

__all__ = ["one_server", "shared_server", "shared_servers", "three_servers"]
