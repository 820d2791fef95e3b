# A server on one of three hosts.
datacenter = "cellar"
primary_datacenter = "cellar"
domain = "consul."
alt_domain = "internal."
data_dir = "/opt/consul"
server = true
bootstrap_expect = 3
bind_addr = "10.0.0.11"
client_addr = "10.0.0.11 127.0.0.1"
advertise_addr = "10.0.0.11"
retry_join = ["10.0.0.11", "10.0.0.12", "10.0.0.13"]
retry_interval = "5s"
rejoin_after_leave = true
leave_on_terminate = false
skip_leave_on_interrupt = true
encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="
encrypt_verify_incoming = true
encrypt_verify_outgoing = true
disable_update_check = true
disable_anonymous_signature = true
disable_remote_exec = true
enable_local_script_checks = true
auto_reload_config = true
raft_protocol = 3
raft_snapshot_threshold = 16384
raft_snapshot_interval = "30s"
raft_trailing_logs = 10240
session_ttl_min = "10s"
default_query_time = "300s"
max_query_time = "600s"
reconnect_timeout = "72h"

log_level = "INFO"
log_json = false
log_rotate_duration = "24h"
log_rotate_max_files = 7
enable_syslog = false

node_meta {
  rack = "r1"
  owner = "platform"
}
locality {
  region = "eu-central-1"
  zone = "eu-central-1a"
}
acl {
  enabled = false
  default_policy = "allow"
  enable_token_persistence = true
}
addresses {
  http = "10.0.0.11"
}
ports {
  http = 8500
  https = -1
  dns = 8600
  grpc = -1
  grpc_tls = -1
  serf_lan = 8301
  serf_wan = 8302
  server = 8300
}
performance {
  raft_multiplier = 1
  leave_drain_time = "5s"
  rpc_hold_timeout = "7s"
}
autopilot {
  cleanup_dead_servers = true
  last_contact_threshold = "200ms"
  max_trailing_logs = 250
  min_quorum = 2
  server_stabilization_time = "10s"
}
limits {
  http_max_conns_per_client = 400
  rpc_max_conns_per_client = 100
  kv_max_value_size = 524288
  txn_max_req_len = 524288
  request_limits {
    mode = "disabled"
    read_rate = -1
    write_rate = -1
  }
}
raft_logstore {
  backend = "boltdb"
}
dns_config {
  allow_stale = true
  max_stale = "87600h"
  node_ttl = "10s"
  service_ttl {
    "*" = "5s"
  }
  only_passing = true
  enable_truncate = true
  udp_answer_limit = 3
  soa {
    min_ttl = 60
  }
}
http_config {
  response_headers {
    X-Frame-Options = "DENY"
  }
}
ui_config {
  enabled = true
  metrics_provider = "prometheus"
  metrics_proxy {
    base_url = "http://prometheus.internal:9090"
  }
}
