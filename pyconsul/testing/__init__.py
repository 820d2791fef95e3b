"""Test servers for pyconsul's own tests and for other projects: ``server`` runs in memory, ``cluster`` as processes.

``plugin.py`` is the pytest plugin. pytest loads this package in every run, so it imports nothing until it is used.
"""

from pyconsul.system.lazy_exports import lazy_exports

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pyconsul.testing.killable_cluster import TestCluster, cluster
    from pyconsul.testing.memory_server import TestServer, server

__all__ = ["TestCluster", "TestServer", "cluster", "server"]

__getattr__ = lazy_exports(
    __name__,
    "pyconsul.testing.killable_cluster.TestCluster",
    "pyconsul.testing.killable_cluster.cluster",
    "pyconsul.testing.memory_server.TestServer",
    "pyconsul.testing.memory_server.server",
)
