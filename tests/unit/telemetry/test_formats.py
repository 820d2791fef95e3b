"""How metrics are told: JSON, Prometheus, statsd and Datadog."""

from pyconsul.telemetry.formats import as_dogstatsd, as_dump, as_objects, as_prometheus, as_statsd
from pyconsul.telemetry.metrics import INTERVAL_SECONDS, Metrics
from pyconsul.telemetry.names import (
    API_HTTP,
    KVS_APPLY,
    MEMBER_FAILED,
    PROCESS_CPU,
    RAFT_APPLY,
    RAFT_PEERS,
    STATE_NODES,
)
from pyconsul.telemetry.naming import Naming


def some(naming: Naming | None = None) -> Metrics:
    metrics = Metrics(naming, retention_seconds=20)
    metrics.count(RAFT_APPLY).total += 4
    metrics.set(RAFT_PEERS, 3)
    metrics.set(PROCESS_CPU, 1.5)
    metrics.set(STATE_NODES[0], 7, "dc1")
    metrics.sample(API_HTTP, "GET", "v1_kv_").add(0.5, times=2)
    return metrics


def test_an_interval_is_rendered_as_json() -> None:
    shown = as_objects(some().end_interval(1_637_661_257.0), Naming())
    assert shown["Timestamp"] == "2021-11-23 09:54:00 +0000 UTC"
    assert shown["Gauges"] == [
        {"Name": "consul.raft.peers", "Value": 3, "Labels": {}},
        {"Name": "consul.state.nodes", "Value": 7, "Labels": {"datacenter": "dc1"}},
    ]
    one = {"Min": 1, "Max": 1, "Mean": 1, "Stddev": 0, "Labels": {}}
    assert shown["Counters"] == [{"Name": "consul.raft.apply", "Count": 4, "Sum": 4, "Rate": 0.4, **one}]
    (sample,) = shown["Samples"]
    assert sample["Labels"] == {"method": "GET", "path": "v1_kv_"}
    assert (sample["Count"], sample["Sum"], sample["Rate"], sample["Mean"]) == (2, 1.0, 0.1, 0.5)


def test_an_interval_is_rendered_as_a_text_dump() -> None:
    metrics = some()
    metrics.set(STATE_NODES[0], 1, "a b:c\n")
    for value in (1, 3):
        metrics.sample(KVS_APPLY).add(value)
    began, ended = "[2021-11-23 09:54:00 +0000 UTC]", "LastUpdated: 2021-11-23 09:54:10 +0000 UTC"
    assert "".join(as_dump(metrics.end_interval(1_637_661_250.005), Naming())).splitlines() == [
        f"{began}[G] 'consul.raft.peers': 3.000",
        f"{began}[G] 'consul.state.nodes.a_b_c\\n': 1.000",
        f"{began}[G] 'consul.state.nodes.dc1': 7.000",
        f"{began}[C] 'consul.raft.apply': Count: 4 Sum: 4.000 {ended}",
        f"{began}[S] 'consul.api.http.GET.v1_kv_': Count: 2 Sum: 1.000 {ended}",
        f"{began}[S] 'consul.kvs.apply': Count: 2 Min: 1.000 Mean: 2.000 Max: 3.000 Stddev: 1.414 Sum: 4.000 {ended}",
    ]


def test_metrics_are_rendered_in_the_prometheus_format() -> None:
    lines = as_prometheus(some()).splitlines()
    assert "# TYPE consul_raft_apply counter" in lines and "consul_raft_apply 4" in lines
    assert "# TYPE consul_raft_peers gauge" in lines and "consul_raft_peers 3" in lines
    assert 'consul_state_nodes{datacenter="dc1"} 7' in lines
    assert "# TYPE consul_api_http summary" in lines
    assert 'consul_api_http{method="GET",path="v1_kv_",quantile="0.99"} 0.5' in lines
    assert 'consul_api_http_sum{method="GET",path="v1_kv_"} 1' in lines
    assert 'consul_api_http_count{method="GET",path="v1_kv_"} 2' in lines
    assert "# TYPE process_cpu_seconds_total counter" in lines and "process_cpu_seconds_total 1.5" in lines


def test_prometheus_output_lists_metrics_before_their_first_event() -> None:
    lines = as_prometheus(Metrics(retention_seconds=20)).splitlines()
    assert "consul_txn_apply_count 0" in lines and 'consul_txn_apply{quantile="0.5"} NaN' in lines
    assert "consul_client_rpc_failed 0" in lines


def test_prometheus_gets_no_gauge_that_this_agent_does_not_set() -> None:
    assert "consul_server_isLeader" not in as_prometheus(some())


def test_idle_counters_of_a_gossip_pool_stay_in_prometheus() -> None:
    metrics = some()
    metrics.count(MEMBER_FAILED, "lan")
    for number in range(5):
        metrics.end_interval(number * INTERVAL_SECONDS)
    assert 'consul_serf_member_failed{network="lan"} 0' in as_prometheus(metrics).splitlines()


def test_prometheus_has_the_gauges_of_the_last_interval() -> None:
    metrics = some()
    metrics.end_interval(10.0)
    assert "consul_raft_peers 3" in as_prometheus(metrics).splitlines()


def test_labelled_series_is_dropped_from_prometheus_after_several_idle_intervals() -> None:
    metrics = some()
    for number in range(3):
        metrics.end_interval(number * INTERVAL_SECONDS)
        assert "consul_api_http_count" in as_prometheus(metrics)
    metrics.end_interval(30.0)
    text = as_prometheus(metrics)
    assert "consul_api_http" not in text and "consul_raft_apply 4\n" in text


def test_statsd_has_labels_in_the_name() -> None:
    naming = Naming(host="host1")
    assert list(as_statsd(some().end_interval(10.0), naming)) == [
        "consul.host1.raft.peers:3.000000|g",
        "consul.host1.state.nodes.dc1:7.000000|g",
        "consul.raft.apply:4.000000|c",
        "consul.api.http.GET.v1_kv_:0.500000|ms|@0.500000",
    ]


def test_dogstatsd_has_labels_as_tags() -> None:
    naming = Naming(host="host1")
    assert list(as_dogstatsd(some().end_interval(10.0), naming, ["env:test"])) == [
        "consul.raft.peers:3.000000|g|#env:test",
        "consul.state.nodes:7.000000|g|#env:test,datacenter:dc1",
        "consul.raft.apply:4.000000|c|#env:test",
        "consul.api.http:0.500000|ms|@0.500000|#env:test,method:GET,path:v1_kv_",
    ]


def test_statsd_sample_rate_accounts_for_omitted_timer_values() -> None:
    metrics = Metrics()
    for number in range(1000):
        metrics.sample(KVS_APPLY).add(float(number))
    lines = [line for line in as_statsd(metrics.end_interval(10.0), Naming()) if "|ms" in line]
    assert len(lines) < 200
    assert abs(sum(1 / float(line.rpartition("@")[2]) for line in lines) - 1000) < 1


def test_longest_matching_prefix_rule_decides_whether_a_metric_is_exported() -> None:
    naming = Naming(rules=["-consul.raft", "+consul.raft.apply", "consul.api"], keep=True)
    text = as_prometheus(some(naming))
    assert "consul_raft_apply 4\n" in text and "consul_raft_peers" not in text and "consul_api_http_count" in text
    assert "consul_api_http" not in as_prometheus(some(Naming(rules=["+consul.raft"], keep=False)))


def test_the_prefix_of_metrics_can_be_changed_or_empty() -> None:
    assert "\npyconsul_raft_apply 4\n" in as_prometheus(some(Naming("pyconsul")))
    assert "\nraft_apply 4\n" in as_prometheus(some(Naming("")))
