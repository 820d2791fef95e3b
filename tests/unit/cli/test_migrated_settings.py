"""``migrate`` prints, names or knowingly omits every declared setting, and compares those of the history of keys."""

import json
import re
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec
import pytest

from pyconsul.agent.info.debug_config import debug_config
from pyconsul.codec.duration import SECOND, format_duration, parse_duration
from pyconsul.codec.hcl import parse_hcl
from pyconsul.config.build import read
from pyconsul.config.keys import keys_with_effect
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.schema import BOOL, DURATION, INT, put
from pyconsul.testing.config import agent_config
from pyconsul.version import BUILD_TAG
from pyconsul_cli.migration import by_snapshot
from pyconsul_cli.migration.settings import DEFAULTS, ONLY_IN_PYCONSUL, read_settings
from pyconsul_cli.migration.settings_check import compare_settings
from pyconsul_cli.migration.verdict import Verdict
from tests.unit.cli.canned_agent import CannedAgent, Run

pytestmark = pytest.mark.storage

OF_CONSUL = Path(__file__).parents[1] / "agent" / "data" / "debug_config.json"
ONLY_NAMED = {
    *(f"acl.tokens.{name}" for name in ("agent_recovery", "config_file_service_registration", "replication")),
    *("config_entries.bootstrap", "connect.ca_config", "connect.ca_provider", "http_config.allow_pages_from"),
    *("limits.quota_bytes", "performance.raft_multiplier", "raft_verification.interval", "raft_verification.repair"),
    *("telemetry.prefix_filter", "tls.https.tls_cipher_suites", "tls.internal_rpc.tls_cipher_suites"),
}
PROTECTED = {"exclude_prefixes": ["vault/a", "hidden/"], "require_write": True}


@pytest.fixture(autouse=True)
def plenty_of_descriptors(monkeypatch: pytest.MonkeyPatch) -> None:
    """A server's default and highest limit of connections would otherwise depend on this machine's open files."""
    monkeypatch.setattr("pyconsul.config.build.unreserved", lambda from_agent: 1_000_000)
    monkeypatch.setattr("resource.getrlimit", lambda kind: (1_000_000, 1_000_000))


def shown(config: RuntimeConfig) -> Any:
    return json.loads(msgspec.json.encode(debug_config(config, "")))


def server_with(*, shows_history: bool = True, **keys: Any) -> closing[CannedAgent]:
    agent, config = CannedAgent(), shown(agent_config(server=True, **keys))
    if not shows_history:
        del config["KeyHistory"]
    tags = {"role": "consul", "port": "8300", "build": BUILD_TAG}
    member = {"Name": "a", "Addr": "127.0.0.1", "Port": 8301, "Status": 1, "Tags": tags}
    itself = {"Config": {"Server": True, "NodeName": "a"}, "Member": member, "DebugConfig": config, "Stats": {}}
    agent.says("GET /v1/agent/self", itself)
    agent.says("GET /v1/agent/members", [member])
    for path in ("operator/keyring", "kv/", "session/list"):
        agent.says(f"GET /v1/{path}", [])
    agent.says("POST /v1/internal/acl/authorize", b"ACL support disabled", 401)
    return closing(agent)


def printed(run: Run, **keys: Any) -> tuple[str, str]:
    with server_with(**keys) as old:
        code, out, err = run("migrate", f"-from={old.address}", "-print-config")
    assert code == 0, err
    return out, err


def test_every_setting_is_read_from_debug_config_or_listed_as_an_exception() -> None:
    ours = read_settings(shown(agent_config(server=True))).keys()
    assert DEFAULTS.keys() - ours == ONLY_NAMED, "add its path or an exception to migration/settings.py, or add it here"
    consuls = read_settings(json.loads(OF_CONSUL.read_text(encoding="utf-8"))).keys()
    assert {key for key in ours if not key.startswith(ONLY_IN_PYCONSUL)} == consuls, "add it to ONLY_IN_PYCONSUL"


def test_print_config_omits_settings_that_have_their_default_value(run: Run) -> None:
    out, err = printed(run)
    assert set(parse_hcl(out)) == {"server", "bootstrap_expect", "data_dir", "datacenter", "connect"} and not err


@pytest.mark.parametrize("descriptors", [400, 15_840, 1_000_000])
def test_print_config_omits_the_default_connection_limit_whatever_the_limit_of_open_files(
    run: Run, monkeypatch: pytest.MonkeyPatch, descriptors: int
) -> None:
    """Consul refuses to start with a limit for which it has too few files."""
    monkeypatch.setattr("pyconsul.config.build.unreserved", lambda from_agent: descriptors)
    assert "http_max_conns_per_client" not in printed(run)[0]


@pytest.mark.parametrize("limit", [0, 100, 200, 6000])
def test_print_config_keeps_a_connection_limit_that_was_set_even_if_it_equals_a_default(run: Run, limit: int) -> None:
    assert f"http_max_conns_per_client = {limit}" in printed(run, limits={"http_max_conns_per_client": limit})[0]


@pytest.mark.parametrize(
    ("old", "is_set", "new", "is_loss"),
    [(200, None, 6000, False), (200, None, 100, True), (6000, None, 3960, True), (400, None, 0, False),
     (0, None, 6000, True), (3960, False, 200, False), (6000, False, 100, True), (3960, True, 200, True)],
)  # fmt: skip
def test_lower_connection_limit_is_reported_unless_one_default_may_replace_another(
    old: int, is_set: bool | None, new: int, is_loss: bool
) -> None:
    """``is_set`` is None for a server of Consul, which does not say whether its limit was set."""
    says = {} if is_set is None else {"HTTPMaxConnsPerClientIsSet": is_set}
    before, after = read_settings({"HTTPMaxConnsPerClient": old, **says}), {"limits.http_max_conns_per_client": new}
    assert bool(compare_settings(DEFAULTS | before, DEFAULTS | after, "new1").losses) == is_loss


def test_print_config_lists_settings_that_the_old_server_does_not_expose(run: Run) -> None:
    out, _ = printed(run, acl={"enabled": True}, shows_history=False)
    assert all(key in out for key in (*ONLY_NAMED, "key_history.enabled"))


def test_print_config_carries_over_boolean_integer_and_duration_settings(run: Run) -> None:
    other = {BOOL: lambda on: not on, INT: lambda number: number + 1000, DURATION: _a_second_more}
    needs_certificates = ("tls.", "auto_config.", "auto_encrypt.", "ports.https")
    wanted = {
        key.name: other[key.kind](DEFAULTS[key.name])
        for key in keys_with_effect()
        if key.name in DEFAULTS.keys() - ONLY_NAMED
        and key.kind in other
        and not key.name.startswith(needs_certificates)
    }
    keys: dict[str, Any] = {}
    for name, value in wanted.items():
        put(keys, name, value)
    uncommented = re.sub(r"(?m)^ *# (?=\w+ \{|\}|\w+ = \S)", "", printed(run, **keys)[0])
    new = read_settings(shown(read(["-bind=127.0.0.1", "-hcl", uncommented])))
    assert {name: new[name] for name in wanted} == wanted


def _a_second_more(duration: str) -> str:
    return format_duration(parse_duration(duration) + SECOND)


def test_request_limits_are_printed_as_comments_because_old_versions_refuse_them(run: Run) -> None:
    out, err = printed(run, limits={"request_limits": {"mode": "enforcing", "read_rate": 2.5}})
    assert '# mode = "enforcing"' in out and "# read_rate = 2.5" in out and "write_rate" not in out
    assert "limits" not in parse_hcl(out) and "limits.request_limits.mode" in err


def test_pyconsul_only_settings_are_printed_as_comments_with_a_warning(run: Run) -> None:
    out, err = printed(run, key_history=PROTECTED, ui_config={"enabled": True}, cache={"entry_fetch_rate": 2})
    assert {"key_history", "ui_config", "cache", "ui"} & set(parse_hcl(out)) == {"ui"}
    assert '# exclude_prefixes = ["vault/a", "hidden/"]  # only for pyconsul' in out
    assert "key_history.exclude_prefixes, key_history.require_write. For servers of pyconsul" in err


@pytest.mark.parametrize("headers", [{"X-Api-Key": "a"}, {"Link": "https://me:secret@example.com/"}])
def test_partly_redacted_setting_is_printed_as_a_secret_placeholder(run: Run, headers: dict[str, str]) -> None:
    assert "# response_headers =  # SECRET" in printed(run, http_config={"response_headers": headers})[0]


@pytest.mark.parametrize(
    ("old", "new", "named"),
    [
        (PROTECTED, {}, ["require_write is", "exclude_prefixes is"]),
        (PROTECTED, {**PROTECTED, "exclude_prefixes": ["vault/", "h"]}, []),
        (PROTECTED, {"enabled": False}, ["require_write is"]),
        (PROTECTED, None, ["require_write is", "enabled cannot", "exclude_prefixes is", "max_age cannot"]),
        ({"enabled": False, "max_age": "1h"}, {}, ["enabled is", "max_age is"]),
        ({}, {**PROTECTED, "max_age": "1h"}, []),
    ],
)
@pytest.mark.parametrize("way", ["-once", "-snapshot"])
def test_migrate_check_reports_key_history_settings_that_are_weaker_at_the_target(
    run: Run, monkeypatch: pytest.MonkeyPatch, way: str, old: Any, new: Any, named: list[str]
) -> None:
    monkeypatch.setattr(by_snapshot, "check_state", lambda *_: Verdict())  # these servers have no snapshots
    with (
        server_with(key_history=old) as source,
        server_with(key_history=new or {}, shows_history=new is not None) as to,
    ):
        code, out, err = run("migrate", f"-from={source.address}", way, "-check", environ=to.environ)
    assert (code, re.findall(r"(?m)^  key_history\.(\w+ \w+)", out)) == (2 if named else 0, named), out + err
