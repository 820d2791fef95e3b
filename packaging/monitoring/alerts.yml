# Prometheus alerting rules for pyconsul. docs/use-with/prometheus.md explains how to install them.
#
# Each datacenter needs one scrape job with all its servers, whose name starts with "consul".
# The severity "critical" is meant to wake somebody; "warning" can wait until the morning.
groups:
  - name: pyconsul
    rules:
      # It also fires if all servers are down, but not if only the scrape of the leader fails.
      # The last term leaves out jobs such as consul-exporter: they have had samples, but none of an agent.
      - alert: PyconsulNoLeader
        expr: |
          count by (job) (up{job=~"consul.*"})
          unless on (job) (consul_server_isLeader == 1 or consul_server_health_reads_problem == 0)
          unless on (job) (
            max_over_time(scrape_samples_scraped{job=~"consul.*"}[24h]) > 0
            unless on (job) (max_over_time(consul_version[24h]) or max_over_time(consul_server_isLeader[24h]))
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No server of {{ $labels.job }} knows a leader. Writes and locks fail."
          runbook: docs/operate/runbook.md#there-is-no-leader

      # Autopilot removes a dead server within a minute, and then calls the remaining ones healthy.
      - alert: PyconsulNoFailureTolerance
        expr: |
          max by (job) (consul_autopilot_failure_tolerance and consul_server_isLeader == 1 and consul_raft_peers > 1) == 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} loses its quorum if one more server fails."
          runbook: docs/operate/runbook.md#a-server-has-failed

      - alert: PyconsulSlowWrites
        expr: |
          sum by (job) (rate(consul_raft_commitTime_sum[5m])) / sum by (job) (rate(consul_raft_commitTime_count[5m])) > 500
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Writes to {{ $labels.job }} take {{ $value | humanize }} ms on average."
          runbook: docs/operate/runbook.md#writes-are-slow

      - alert: PyconsulStateDiffers
        expr: max by (job) (consul_raft_verification_differing_servers) > 0
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "The state of a server of {{ $labels.job }} differs from the others, and was not repaired."
          runbook: docs/operate/runbook.md#a-server-differs-from-the-others

      - alert: PyconsulGrowthRefused
        expr: max by (job) (consul_server_capacity_warning{kind="refusal"}) == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has no room for more data, and refuses growth."
          runbook: docs/operate/runbook.md#a-server-runs-out-of-room

      - alert: PyconsulCapacityLow
        expr: consul_server_capacity_warning{kind!="refusal"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a capacity warning ({{ $labels.kind }}). Run pyconsul doctor before any restart."
          runbook: docs/operate/runbook.md#a-server-runs-out-of-room

      - alert: PyconsulStateRepaired
        expr: increase(consul_raft_verification_repairs[12h]) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "The state of {{ $labels.instance }} differed from the others, and was replaced."
          runbook: docs/operate/runbook.md#a-server-differs-from-the-others

      - alert: PyconsulServerUnhealthy
        expr: max by (job) (consul_autopilot_healthy and consul_server_isLeader == 1) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A server of {{ $labels.job }} does not respond to the leader, lags or is sick."
          runbook: docs/operate/runbook.md#a-server-has-failed

      - alert: PyconsulServerSick
        expr: |
          consul_server_health_storage_problem == 1
          or (consul_server_health_reads_problem == 1 and on (job) consul_server_isLeader == 1)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The server {{ $labels.instance }} cannot store entries in time, or cannot serve fresh reads."
          runbook: docs/operate/runbook.md#a-server-is-sick

      # A rolling restart takes a few elections.
      - alert: PyconsulLeaderFlapping
        expr: sum by (job) (increase(consul_raft_state_leader[15m])) > 5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.job }} has changed its leader more than five times in 15 minutes."
          runbook: docs/operate/runbook.md#the-leader-changes-often

      - alert: PyconsulAgentDown
        expr: up{job=~"consul.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot read the metrics of {{ $labels.instance }}."
          runbook: docs/operate/runbook.md#an-agent-cannot-be-scraped

      # It needs only one scrape, so it also fires for an agent that crashes soon after each start.
      - alert: PyconsulAgentCrashed
        expr: time() - (max_over_time(consul_agent_crash_time[1h]) > 0) < 3600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has restarted after a fail-stop, SIGKILL or a power loss."
          runbook: docs/operate/runbook.md#an-agent-has-crashed

      - alert: PyconsulAgentCannotSync
        expr: consul_agent_sync_failing == 1 and on (job) consul_server_isLeader == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot update the catalog, so its dead services may stay passing."
          runbook: docs/operate/runbook.md#an-agent-cannot-sync

      - alert: PyconsulOpenFilesNearLimit
        expr: process_open_fds{job=~"consul.*"} / process_max_fds > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          runbook: docs/operate/runbook.md#an-agent-runs-out-of-file-descriptors

      # Only pyconsul has the second metric. Consul's client agents also report short-lived certificates that they renew.
      - alert: PyconsulCertificateExpiring
        expr: consul_agent_tls_cert_expiry < 14 * 86400 and consul_agent_sync_failing
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook: docs/operate/runbook.md#a-certificate-expires

      - alert: PyconsulBackupOverdue
        expr: max by (job) (consul_snapshot_age_seconds) > 26 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "No backup of {{ $labels.job }} has been saved for {{ $value | humanizeDuration }}."
          runbook: docs/operate/runbook.md#a-backup-is-overdue
