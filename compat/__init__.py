"""Comparisons with Consul, and tests with its clients. README.md lists them."""
