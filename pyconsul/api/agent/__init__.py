"""The endpoints below ``/v1/agent/``, user events and pprof. Endpoint modules export ``ROUTES``.

``service_definitions`` and ``checks`` also validate the definitions in configuration files.
"""
