"""Whether this server and its peers can serve requests, and if not, why. Design: docs/design/server-health.md."""
