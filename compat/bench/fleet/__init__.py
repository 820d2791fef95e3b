"""The fleet benchmark: what thousands of client agents cost three servers. README.md has the method."""
