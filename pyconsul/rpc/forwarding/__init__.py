"""Forwards HTTP requests from client agents to servers."""
