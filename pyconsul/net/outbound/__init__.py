"""Connections and HTTP requests to external servers, for health checks, watch handlers, ACL logins and cloud APIs.

They follow the rules of Go's HTTP client, so that a health check passes here exactly if it passes in Consul
(docs/design/agent-services.md). Use ``fetch.fetch`` or ``fetch.download`` for a request, ``connect.connected`` for a
connection, and ``aws.AwsSession`` for boto3 clients. A failure is an OSError whose text is the complete error message.
Requests are not retried.
"""
