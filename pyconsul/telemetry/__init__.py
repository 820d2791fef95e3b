"""Metrics: counters, gauges and samples, and their export formats. No IO and no clock.

``names`` declares every metric, ``metrics.Metrics`` is an agent's registry, ``naming`` applies the configured prefix
and filters, and ``formats`` renders JSON, Prometheus, statsd and DogStatsD.
"""
