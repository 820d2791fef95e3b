"""Service discovery over DNS: serves the ``consul`` zone, and forwards other names to recursors.

The entry point is ``server.DnsServer``, configured with ``settings.DnsSettings``. It gets its data from a
``backend.DnsBackend``. ``wire`` is the message codec (docs/decisions/0014-own-dns-messages.md).

A query passes through ``server``, ``responder``, the backend and ``zone``. The zone builds the records, and
``truncation`` encodes as many as fit into the response.

A client agent has no catalog. A server returns the records (rpc/forwarding/dns.py), and the client agent encodes them
and asks its own recursors. With ``dns_config.use_cache``, the client agent builds the records itself, from its cache.

See docs/reference/dns.md.
"""
