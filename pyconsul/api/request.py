"""The request of ``pyconsul.http``, by the name that pyconsul 0.1.0 had for this module."""

from __future__ import annotations

from pyconsul.http.request import Request

__all__ = ["Request"]
