"""Stands in for the package ``pyconsul.agent``, which the distribution pyconsul-client lacks."""

raise ModuleNotFoundError("pyconsul.Server needs the package pyconsul-server. Only pyconsul-client is installed")
