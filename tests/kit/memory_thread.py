"""A server in memory that listens on a port, for tests of blocking clients and of commands."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.testing.local_backend import LocalBackend
from pyconsul.testing.local_thread import running_in_thread


@contextmanager
def running_local_server(
    settings: RuntimeConfig | None = None, make: Callable[[], LocalBackend] = LocalBackend
) -> Iterator[str]:
    """Runs an in-memory server in a background thread during a ``with`` block, and yields its ``host:port``."""
    with running_in_thread(settings, make) as running:
        yield running.address
