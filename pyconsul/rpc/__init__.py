"""RPC between agents, on the server port. Import from the subpackages:

- ``wire``: the transport of Consul's RPC (MessagePack calls, yamux, gRPC) and the WAN router.
- ``consul``: serves Consul's RPC methods, to its client agents and to servers of other datacenters.
- ``federation``: forwards requests with ``?dc=`` to a remote datacenter.
- ``forwarding``: the protocol between pyconsul's own client agents and servers.
"""
