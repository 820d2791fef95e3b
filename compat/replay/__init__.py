"""Conversations recorded with Consul and Docker, and the code that replays them against pyconsul."""
