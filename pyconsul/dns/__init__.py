"""Service discovery over DNS: the ``consul`` zone, and recursion for other names. docs/reference/dns.md.

The interface is ``server.DnsServer``, configured with ``settings.DnsSettings``. It gets its data from a
``backend.DnsBackend``. ``wire`` is the message codec (docs/decisions/0014-own-dns-messages.md).

A query passes ``server``, ``responder``, the backend and ``zone``. The zone makes records one by one, until
``truncation`` has filled the answer.

A client agent has no catalog. A server returns the records (rpc/forwarding/dns.py), and the client agent encodes them
and asks its own recursors. With ``dns_config.use_cache``, it evaluates the zone itself, from its cache.
"""
