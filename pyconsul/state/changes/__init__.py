"""Tracks what each Raft log entry changed, so that subscribers can get updates instead of reading everything again."""
