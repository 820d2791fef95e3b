"""The protocol between pyconsul's client agents and servers.

It carries forwarded HTTP requests, anti-entropy, DNS lookups, ACL token resolution and certificates.

A client agent uses ``client_side.ClientRpc``, ``routes.client_routes`` and ``consensus.ClientConsensus``. A server uses
``http_service.HttpService`` with ``server_side.ForwardedHttp``, and the ``*Handlers`` classes of the other modules.

Consul's servers do not speak this protocol. The code for federation could translate HTTP requests, DNS lookups and
token resolution to Consul's RPC. There is no such translation for certificates or for anti-entropy, in which pyconsul's
agents send changes while Consul's compare their whole node. The design is in docs/design/clients.md.
"""
