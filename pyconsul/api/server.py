"""The server of ``pyconsul.http``, by the name that pyconsul 0.1.0 had for this module."""

from __future__ import annotations

from pyconsul.http.server import HttpServer

__all__ = ["HttpServer"]
