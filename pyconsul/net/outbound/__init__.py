"""Connections and HTTP requests to other people's servers: for health checks, watch handlers, logins and clouds.

They follow the rules of Go's client, so that a service is healthy here exactly if it is in Consul
(docs/design/agent-services.md). The interface: ``fetch.fetch`` and ``fetch.download`` for a request,
``connect.connected`` for a connection, ``aws.AwsSession`` for clients of boto3. A failure is an OSError whose text is
the whole message. Nothing here repeats a request.
"""
