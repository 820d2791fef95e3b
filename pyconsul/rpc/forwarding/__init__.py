"""The protocol between pyconsul's client agents and servers: forwarded HTTP requests, anti-entropy, DNS lookups, token
resolution and certificates.

A client agent uses ``client_side.ClientRpc``, ``routes.client_routes`` and ``consensus.ClientConsensus``. A server uses
``http_service.HttpService`` with ``server_side.ForwardedHttp``, and the ``*Handlers`` classes of the other modules.
"""
