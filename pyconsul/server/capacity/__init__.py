"""Keeps the state within its quota and the servers' disks, and warns before it reaches a limit."""
