"""Test servers for pyconsul's own tests and for other projects: ``server`` runs in memory, ``cluster`` as processes.

``plugin.py`` is the pytest plugin. pytest loads this package in every run, so it imports nothing until it is used.
"""

lazy from pyconsul.testing.killable_cluster import TestCluster, cluster
lazy from pyconsul.testing.memory_server import TestServer, server

__all__ = ["TestCluster", "TestServer", "cluster", "server"]
