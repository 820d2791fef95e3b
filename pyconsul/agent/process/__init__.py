"""What concerns the agent's process rather than the cluster: its start, its memory, its files, systemd, its end."""
