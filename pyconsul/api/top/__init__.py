"""Serves ``/v1/operator/top``, which shows the clients that cause load on the servers, and what uses their memory.

See docs/operate/top.md.
"""
