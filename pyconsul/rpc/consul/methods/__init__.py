"""The one table of Consul's RPC methods. Its rows serve calls, and forward requests with ``?dc=`` as calls.

The interface is ``METHODS`` and its rows, ``RpcBinding``. ``mappings`` and ``render`` have what rows are made of; the
other modules have the rows, by subject.

CONTRIBUTING.md shows a row. A method may have several rows, and so may an endpoint: ``fixed`` chooses among them by a
field, ``having`` by a parameter. If no HTTP endpoint fits a method, declare an endpoint without an HTTP path, as
../service_config.py does; it can block like any other. If over HTTP each agent does the work itself, write a handler in
../handlers.py.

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
