"""What pyconsul runs on and with: Docker Engines, Kubernetes, systemd, Python's web servers, real links."""
