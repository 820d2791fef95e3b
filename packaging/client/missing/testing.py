"""Stands in for the package ``pyconsul.testing``, which the distribution pyconsul-client lacks."""

raise ModuleNotFoundError("pyconsul.testing needs the package pyconsul-server. Only pyconsul-client is installed")
