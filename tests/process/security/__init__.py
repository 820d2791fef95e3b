"""Access control, TLS, gossip encryption and certificates, with real agents."""
