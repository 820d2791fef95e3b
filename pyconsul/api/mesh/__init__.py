"""Endpoints of the service mesh: config entries, discovery chains, intentions, gateways and the Connect CA.

Endpoint modules export ``ROUTES``. The rules that need no request are in ``pyconsul.mesh``.
"""
