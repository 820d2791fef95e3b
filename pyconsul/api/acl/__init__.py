"""The endpoints below ``/v1/acl/``: tokens, policies, roles, auth methods. Endpoint modules export ``ROUTES``."""
