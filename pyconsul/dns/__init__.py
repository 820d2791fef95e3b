"""Service discovery over DNS: the ``consul`` zone, and recursion for other names. docs/design/dns.md.

The interface is ``server.DnsServer``, configured with ``settings.DnsSettings``. It gets its data from a
``backend.DnsBackend``. ``wire`` is the message codec.
"""
