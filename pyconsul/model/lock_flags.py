"""The KV flags by which Consul's clients mark the keys of locks and semaphores."""

LOCK_FLAGS = 0x2DDCCBC058A50C18
"""The flags of a lock's key."""
SEMAPHORE_FLAGS = 0xE0F69A2BAA414DE0
"""The flags of a semaphore's keys: the list of holders, and each contender's key."""
