"""Endpoints of the service mesh: config entries, discovery chains, intentions, gateways and the Connect CA.

Endpoint modules export ``ROUTES``. The mesh logic that is independent of HTTP requests is in ``pyconsul.mesh``.
"""
