"""Compiles discovery chains for agents of Consul before 1.11.

Those agents obey a target's mesh gateway mode even within their own datacenter, and rely on the server to leave it out
there. With the mode, their proxies would send local traffic to a mesh gateway, or have no endpoints without one.
"""

from pyconsul.api.call import Call
from pyconsul.api.catalog.queries import CatalogQuery
from pyconsul.api.endpoint import Route
from pyconsul.api.mesh.discovery_chain import chain, with_overrides
from pyconsul.rpc.wire.argument import Argument

PATH = "/legacy-discovery-chain/{service}"


def is_caller(argument: Argument) -> bool:
    """Returns whether a ``DiscoveryChain.Get`` call comes from Consul before 1.11, which knows no admin partitions.

    pyconsul's servers, which forward requests with ``?dc=``, send neither of the two fields.
    """
    return "EvaluateInNamespace" in argument.fields and "EvaluateInPartition" not in argument.fields


def _chain(call: Call) -> CatalogQuery:
    return chain(call, direct_in=call.api.backend.datacenter)


ROUTE = Route(PATH, POST=with_overrides(_chain))
