"""What Consul's own client agents say to a server."""
