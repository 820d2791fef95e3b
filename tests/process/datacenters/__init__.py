"""Several datacenters of real agents."""
