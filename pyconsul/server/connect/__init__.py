"""The certificate authority of Connect, Consul's service mesh."""
