"""Connections and HTTP requests to external servers, for health checks, watch handlers, ACL logins and cloud APIs.

They follow the rules of Go's HTTP client, so that a health check that passes in Consul passes here too
(compat/README.md lists the differences). Use ``fetch.fetch`` or ``fetch.download`` for a request, and
``connect.connected`` for a connection. These do not retry, and a failure is an OSError whose text is the complete error
message. ``aws.AwsSession`` creates boto3 clients, which have botocore's errors and retries.
"""
