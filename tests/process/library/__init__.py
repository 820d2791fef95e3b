"""The Python library and its examples, with real processes."""
