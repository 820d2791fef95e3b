"""``/v1/stream``: the change feed as Server-Sent Events. HTTP reference, "Streaming changes"."""
