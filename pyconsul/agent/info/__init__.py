"""What an agent reports of itself, in ``GET /v1/agent/self`` and ``pyconsul info``."""
