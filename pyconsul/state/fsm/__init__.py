"""The commands in the log, and how they change the state: the same way on every server."""
