"""The protocol between pyconsul's client agents and servers: forwarded HTTP requests, anti-entropy, DNS lookups, token
resolution and certificates.

A client agent uses ``client_side.ClientRpc``, ``routes.client_routes`` and ``consensus.ClientConsensus``. A server uses
``http_service.HttpService`` with ``server_side.ForwardedHttp``, and the ``*Handlers`` classes of the other modules.

Consul's servers do not speak this protocol. The code for federation could translate HTTP requests, DNS lookups and
token resolution to Consul's RPC. Nothing translates certificates, or anti-entropy, where pyconsul's agents send changes
and Consul's compare their whole node. The design is in docs/design/clients.md.
"""
