"""What servers and clients both know about the IDs of timelines (docs/design/change-feed.md)."""

NO_TIMELINE = "none"
"""The ID while a cluster has no timeline: its data format is below 5."""
