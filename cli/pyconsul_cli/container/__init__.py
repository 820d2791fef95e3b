"""The programs that only the container image has (docs/reference/container.md)."""
