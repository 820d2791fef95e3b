"""Serves ``/v1/stream``: changes to keys and services, as Server-Sent Events. See docs/reference/http/stream.md."""
