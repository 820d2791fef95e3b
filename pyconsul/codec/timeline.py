"""The placeholder timeline ID, which both servers and clients need.

A timeline ID tells apart Raft indexes that are reused after a restore or recovery. See docs/design/change-feed.md.
"""

NO_TIMELINE = "none"
"""The timeline ID of a cluster that has none yet, because its data format is below 5."""
