# Prometheus asks each agent; statsd gets the same.
telemetry {
  prometheus_retention_time = "60s"
  disable_hostname = true
  metrics_prefix = "consul"
  statsd_address = "127.0.0.1:8125"
  filter_default = true
  prefix_filter = ["+consul.raft", "-consul.http"]
}
