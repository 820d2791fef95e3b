"""Endpoints for service discovery: catalog, health, prepared queries and network coordinates.

Endpoint modules export ``ROUTES``. ``queries`` has the query classes that they and ``mesh`` share.
"""
