"""The programs that only the container image has (docs/reference/container.md)."""

IN_MEMORY = "/dev/shm"
"""It can be written when the root cannot."""
READY = "/v1/status/ready"
