"""Snapshots in Consul's archive format, both ways. No IO."""
