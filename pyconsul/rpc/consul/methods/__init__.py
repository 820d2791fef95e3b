"""The one table of Consul's RPC methods. Its rows serve calls, and forward requests with ``?dc=`` as calls.

The interface is ``METHODS`` and its rows, ``RpcBinding``. ``mappings`` and ``render`` have what rows are made of; the
other modules have the rows, by subject.
"""

from pyconsul.rpc.consul.methods import acl, catalog, kv, mesh, operator, prepared_queries, ui
from pyconsul.rpc.consul.methods.binding import RpcBinding
from pyconsul.rpc.consul.methods.table import MethodTable

__all__ = ["METHODS", "RpcBinding"]

METHODS = MethodTable(
    [row for subject in (acl, catalog, kv, mesh, operator, prepared_queries, ui) for row in subject.ROWS]
)
