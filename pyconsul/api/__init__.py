"""Consul's v1 HTTP API: routing, ACL enforcement, blocking queries, and the handlers of all endpoints.

The interface is ``app.App``, which the HTTP server calls, and ``context.Api``, which handlers share. ``endpoint`` and
``call`` declare endpoints and let RPC invoke them. The handlers are in ``acl``, ``agent``, ``catalog``, ``cluster``,
``keys`` and ``mesh``; ``routes`` lists them. ``ui`` serves the web UI.
"""
