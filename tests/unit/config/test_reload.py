"""Which changes of the configuration a reload applies."""

import pytest

from pyconsul.config.build import read
from pyconsul.config.reload import reloaded
from pyconsul.config.sections import ALL_LOGS
from tests.unit.config.harness import HOST, agent


def test_a_reload_applies_the_reloadable_settings() -> None:
    before = agent("-server", "-log-level=info")
    after = read(
        [
            "-data-dir=nowhere",
            "-server",
            "-log-level=debug",
            "-node-meta=a:b",
            "-http-port=1",
            "-hcl",
            'limits { http_max_conns_per_client = 7 kv_max_value_size = 9 } service { name = "s" }',
            "-hcl",
            "raft_trailing_logs = 5 performance { raft_multiplier = 3 }",
        ],
        network=HOST,
        hostname=lambda: "host1",
    )
    config, pending = reloaded(before, after)
    assert pending == ["limits.kv_max_value_size", "performance.raft_multiplier", "ports.http"]
    assert [each["name"] for each in config.services] == ["s"]
    assert config.log.level == "debug" and config.node_meta == {"a": "b"}
    assert config.limits.http_max_conns_per_client == 7 and config.limits.kv_max_value_size == 524288
    assert config.raft.trailing_logs == 5 and config.raft.multiplier == 1
    assert config.ports.http == 8500


@pytest.mark.parametrize(("given", "threshold", "trailing"), [(0, 16384, 10240), (-5, ALL_LOGS, ALL_LOGS), (7, 7, 7)])
def test_zero_snapshot_threshold_or_trailing_logs_means_default_and_negative_unlimited(
    given: int, threshold: int, trailing: int
) -> None:
    settings = f'raft_snapshot_threshold = {given} raft_trailing_logs = {given} raft_snapshot_interval = "0s"'
    raft = agent("-server", "-hcl", settings).raft
    assert (raft.snapshot_threshold, raft.trailing_logs) == (given, given)
    raft = raft.in_effect
    assert (raft.snapshot_threshold, raft.trailing_logs) == (threshold, trailing)
    assert raft.snapshot_interval_seconds == 30.0


@pytest.mark.access_control
def test_reload_applies_new_acl_tokens_but_enabling_acls_needs_a_restart() -> None:
    new = ["-hcl", 'acl { enabled = true tokens { agent = "a" } }']
    config, pending = reloaded(agent("-server"), agent("-server", *new))
    assert config.acl.tokens.agent == "a" and not config.acl.enabled and pending == ["acl.enabled"]


@pytest.mark.parametrize(
    ("setting", "key"),
    [
        ('acl { tokens { initial_management = "new" } }', "acl.tokens.initial_management"),
        ('acl_master_token = "new"', "acl.tokens.initial_management"),
        ('http_config { block_endpoints = ["/v1/kv"] }', "http_config.block_endpoints"),
        ('advertise_addr_wan = "192.0.2.9"', "advertise_addr_wan"),
        ("gossip_lan { gossip_nodes = 9 }", "gossip_lan.gossip_nodes"),
        ("leave_on_terminate = true", "leave_on_terminate"),
    ],
)
def test_a_key_that_needs_a_restart_is_named_at_each_reload_whether_it_was_added_or_removed(setting, key):
    without, with_key = agent("-server"), agent("-server", "-hcl", setting)
    for running, wanted in ((without, with_key), (with_key, without)):
        config, pending = reloaded(running, wanted)
        assert pending == reloaded(config, wanted)[1] == [key]
        assert config.acl == running.acl and config.http == running.http


@pytest.mark.parametrize("setting", ["", 'reconnect_timeout = "4320m"', "ports { http = 8500 }"])
def test_a_reload_names_no_key_if_the_settings_mean_the_same(setting):
    assert reloaded(agent("-server"), agent("-server", "-hcl", setting)) == (agent("-server"), [])


def test_a_reload_names_the_field_that_a_new_host_name_would_change():
    renamed = read(["-data-dir=nowhere"], network=HOST, hostname=lambda: "host2")
    assert reloaded(agent(), renamed)[1] == ["node_name"]
