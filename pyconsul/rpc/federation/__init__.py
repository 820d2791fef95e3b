"""Cross-datacenter forwarding."""
