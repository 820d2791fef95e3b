"""The fleet benchmark: what thousands of client agents cost three servers. The method is in docs/sizing.md."""
