"""Endpoints of the KV store: keys, their history, sessions and transactions. Endpoint modules export ``ROUTES``."""
