"""The responses of ``pyconsul.http``, by the name that pyconsul 0.1.0 had for this module."""

from __future__ import annotations

from pyconsul.http.response import Answer, Deferred, Response

__all__ = ["Answer", "Deferred", "Response"]
