"""The table that maps Consul's RPC methods to API endpoints, in both directions.

Its rows serve incoming RPC calls, and turn HTTP requests with ``?dc=`` into calls to other datacenters. The interface
is ``METHODS`` and its row type, ``RpcBinding``. ``mappings`` and ``render`` have the building blocks of rows; the other
modules have the rows, by subject.

``Catalog.GatewayServices`` in catalog.py is a row to copy.

A method may have several rows, and so may an endpoint: ``fixed`` chooses among them by a field of the call, ``having``
by a query parameter. If no HTTP endpoint fits a method, declare an endpoint without an HTTP path, as
../service_config.py does; it supports blocking queries like any other. If over HTTP each agent does the work itself,
write a handler in ../handlers.py.

These tests cover a new method:

- compat/replay/test_consul_calls.py compares replies with Consul's. Add a call to ``STEPS`` in
  compat/replay/consul_calls/conversation.py, and record it as that module says.
- compat/real_consul/test_argument_fields.py fails for a field of Consul's argument that is neither read nor listed with
  a reason. test_idle.py beside it finds queries that fail to block.
- tests/unit/rpc/federation/test_forwarded_parameters.py sends each parameter directly and with ``?dc=``. It also fails
  for a parameter that a handler reads without declaring it.
"""

from pyconsul.rpc.consul.methods import acl, catalog, kv, mesh, operator, prepared_queries, ui
from pyconsul.rpc.consul.methods.binding import RpcBinding
from pyconsul.rpc.consul.methods.table import MethodTable

__all__ = ["METHODS", "RpcBinding"]

METHODS = MethodTable(
    [row for subject in (acl, catalog, kv, mesh, operator, prepared_queries, ui) for row in subject.ROWS]
)
