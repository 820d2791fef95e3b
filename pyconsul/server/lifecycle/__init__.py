"""How servers found, join, leave and recover a cluster, and never mix two. Design: docs/design/server-life.md."""
