"""RPC between agents."""
