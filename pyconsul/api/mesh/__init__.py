"""Endpoints of the service mesh: config entries, discovery chains, intentions, gateways and the Connect CA.

Endpoint modules export ``ROUTES``. ``config_kinds`` decodes and validates config entries for other packages too.
"""
