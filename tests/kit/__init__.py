"""The test kits: agents in memory, agents in processes, and virtual time."""
