"""Which changes of the configuration a reload applies."""

import pytest

from pyconsul.config.build import read
from pyconsul.config.reload import changes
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
    found = changes(before, after)
    assert set(found.applied) == {"log", "node_meta", "limits", "services", "raft"}
    assert set(found.restart) == {"addresses", "ports", "limits", "raft"}
    config = found.config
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
    found = changes(agent("-server"), agent("-server", *new))
    assert found.config.acl.tokens.agent == "a" and not found.config.acl.enabled
    assert (found.applied, found.restart) == (("acl",), ("acl",))


def test_a_reload_without_changes_applies_nothing() -> None:
    before = agent("-server")
    assert changes(before, agent("-server")) == changes(before, before)
    assert changes(before, before).applied == () == changes(before, before).restart


def test_invalid_log_level_on_reload_keeps_the_old_level() -> None:
    before = agent()
    found = changes(before, read(["-data-dir=nowhere", "-log-level=loud"], network=HOST, hostname=lambda: "host1"))
    assert found.config.log.level == "INFO" and found.applied == () and found.restart == ("log",)
