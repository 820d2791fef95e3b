"""Connections and HTTP requests to other people's servers, for health checks and watch handlers.

They follow the rules of Go's client, so that a service is healthy here exactly if it is in Consul
(docs/design/agent-services.md). The interface: ``fetch.fetch`` for a request, ``connect.connected`` for a connection.
A failure is an OSError whose text is the whole message.
"""
