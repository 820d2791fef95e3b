"""The wheel, the one file, the system packages and the systemd unit."""
