"""What a single agent does: its configuration, services, checks, watches and signals."""
