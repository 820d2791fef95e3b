"""RPC between the servers of a datacenter: the connections, the methods, and the handlers of forwarded writes."""
