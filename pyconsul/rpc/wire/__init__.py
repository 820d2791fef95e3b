"""The transport of Consul's RPC."""
