"""The programs that only the container image has (docs/operate/image.md)."""

IN_MEMORY = "/dev/shm"
"""An in-memory directory that is writable even if the container's root file system is read-only."""
READY = "/v1/status/ready"
