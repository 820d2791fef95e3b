"""The reference is what the definitions say."""

import re

import pytest

from pyconsul.config.definition_help import DEFINITION_HELP
from pyconsul.config.keys import CONFIG, keys_with_effect
from pyconsul.config.reference import reference
from pyconsul.config.schema import DURATION, DURATIONS, FLOAT, INT, SERVED, leaves
from pyconsul.errors import InvariantError


def test_the_reference_has_rows_for_keys_and_their_aliases() -> None:
    page = reference()
    assert (
        "| `ports.http` | int | `8500` | TCP port of the HTTP API and the web UI. -1 or 0 disables plain HTTP. |"
        in page
    )
    assert "| `check.interval` | duration | Pause between two runs of the check." in page
    assert "| `service.checks` | checks | List of health checks" in page
    assert " Also spelled `scriptargs` or `script_args`. |" in page
    assert "| `-non-voting-server` | `read_replica` |" in page
    assert "| `non_voting_server` | `read_replica` |" in page
    assert "| `ca_file` | `tls.defaults.ca_file` |" in page


def described_keys() -> dict[str, tuple[str, str]]:
    """The type and the description in each row of the served keys and of the definitions."""
    lines = reference().partition("\n## Flags\n")[0].splitlines()
    rows = (line.split("|") for line in lines if line.startswith("| `"))
    return {cells[1].strip(" `"): (cells[2].strip(), cells[-2].strip()) for cells in rows}


def test_every_key_with_an_effect_has_a_description() -> None:
    names = {key.name for key in keys_with_effect() if not key.keys} | DEFINITION_HELP.keys()
    found = sorted(names - {name for name, (_, text) in described_keys().items() if len(text.split()) >= 5})
    assert not found, (
        f"describe {found} in at least five words, at the key's declaration or in pyconsul/config/definition_help.py. "
        "Name the subject, and for a number or duration say what other values and 0 do"
    )


def test_the_error_for_a_field_without_a_description_names_the_field_and_the_file(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.delitem(DEFINITION_HELP, "service.tags")
    with pytest.raises(InvariantError, match=r"config/definition_help\.py.*service\.tags"):
        reference()


def test_the_description_of_every_number_and_duration_says_what_zero_does() -> None:
    numeric = {
        name: text for name, (kind, text) in described_keys().items() if kind in (INT, FLOAT, DURATION, DURATIONS)
    }
    assert {"acl.token_ttl", "limits.rpc_rate", "service.port"} < numeric.keys()
    assert [name for name, text in numeric.items() if not re.search(r" 0\b(?!\.\d)", text)] == []


def test_the_reference_marks_reloadable_config_keys_as_reloadable() -> None:
    marked = {name for name, (_, text) in described_keys().items() if text.endswith("*Reloadable.*")}
    assert {"log_level", "tls.https.cert_file", "acl.tokens.agent"} < marked
    assert marked.isdisjoint({"ports.http", "acl.enabled"})


def test_reference_lists_every_config_key() -> None:
    page = reference()
    names = [path for path, _ in leaves(CONFIG.keys) if not path.startswith("service.check.")]
    assert len(names) > 300
    assert [name for name in names if f"`{name}`" not in page] == []


def test_the_reference_gives_the_reason_for_every_unsupported_config_key() -> None:
    rows = reference().splitlines()
    unserved = {path: key.reason for path, key in leaves(CONFIG.keys) if key.effect != SERVED}
    assert {"ports.grpc", "tls.grpc.ca_file", "auto_config.enabled"} < unserved.keys()
    assert [
        path for path, why in unserved.items() if not why or not any(f"`{path}`" in row and why in row for row in rows)
    ] == []
