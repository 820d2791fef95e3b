"""``/v1/operator/top``: who loads the servers, and what takes their memory. docs/reference/top.md."""
