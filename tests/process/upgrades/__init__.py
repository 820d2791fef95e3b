"""This version beside earlier releases, and the replacement of its files while it runs."""
