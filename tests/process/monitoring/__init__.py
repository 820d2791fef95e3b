"""Metrics, alerts and ``top``, with real agents."""
