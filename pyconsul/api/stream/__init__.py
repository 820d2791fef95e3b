"""``/v1/stream``: the change feed as Server-Sent Events. docs/reference/http/stream.md."""
