"""Suggestions for configuration keys that do not exist."""

from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyconsul.config.key_hints import key_hints
from pyconsul.config.sources import error_list, from_files
from pyconsul.errors import ConfigError


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("bootstrap_expct = 3", "bootstrap_expct: did you mean bootstrap_expect?"),
        ('{"dataDir": "d"}', "dataDir: did you mean data_dir?"),
        ('retry-join = ["a"]', "retry-join: did you mean retry_join?"),
        ('bind = "a"', "bind: did you mean bind_addr?"),
        ("http_port = 1", "http_port: did you mean ports { http = … }?"),
        ("acl_enabled = true", "acl_enabled: did you mean acl { enabled = … }?"),
        ('{"ports.http": 1}', 'ports.http: did you mean {"ports": {"http": …}}?'),
        ("port { http = 1 }", "port: did you mean ports?"),
        ("ports { htp = 1 }", "ports.htp: did you mean http?"),
        ('acl { tokens { agnet = "a" } }', "acl.tokens.agnet: did you mean agent?"),
        ('default_policy = "deny"', "default_policy: did you mean acl { default_policy = … }?"),
        ('{"defalt_policy": "deny"}', 'defalt_policy: did you mean {"acl": {"default_policy": …}}?'),
        ('acl { initial_management = "a" }', "did you mean acl { tokens { initial_management = … } }?"),
        ('acl { primary_datacenter = "a" }', "did you mean primary_datacenter, outside of acl?"),
        ("tls { verify_incoming = true }", "did you mean tls { defaults { verify_incoming = … } } or "),
        ("verify_incomming = true", "did you mean tls { defaults { verify_incoming = … } }?"),
        ('{"services": [{"checks": [{"intervall": "1s"}]}]}', "checks[0].intervall: did you mean interval?"),
        ('service { interval = "1s" }', "did you mean service { check { interval = … } }?"),
        ("service { connect { sidecar_service { prot = 1 } } }", "did you mean port?"),
        ('service "web" { port = 1 }', 'write service { name = "web" … }'),
        ('{"Name": "web", "Port": 80, "Check": {"TTL": "1s"}}', 'A file needs {"service": {…}} around it.'),
        ('name = "web"\nport = 80', "A file needs service { … } around it."),
        ('{"Name": "disk", "TTL": "1s"}', 'A file needs {"check": {…}} around it.'),
        ('{"Name": "web"}', 'A service needs {"service": {"name": …}}.'),
        ('Kind = "service-defaults"\nName = "web"\nMode = "direct"', "pyconsul config write FILE"),
        ('name = "a"\nbootstrap_expct = 3', "did you mean bootstrap_expect?"),
        ("xyzzy = 1", ""),
    ],
)
def test_an_unknown_key_gets_a_hint_if_a_known_one_is_similar(tmp_path: Path, text: str, hint: str) -> None:
    path = tmp_path / ("a.json" if text.startswith("{") else "a.hcl")
    path.write_text(text)
    with pytest.raises(ConfigError, match="invalid config key") as refused:
        from_files([str(path)])
    found = key_hints(str(refused.value))
    assert hint in found if hint else not found


@settings(max_examples=25, deadline=None)
@given(st.lists(st.sampled_from(["acl", "service", "meta", "sidecar_service", "name", ".", "[0]", "]", "_"])))
def test_hint_for_any_unknown_key_is_at_most_one_line(parts: list[str]) -> None:
    assert "\n" not in key_hints(f"failed to parse a.hcl: {error_list(['invalid config key ' + ''.join(parts)])}")
