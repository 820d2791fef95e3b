"""The reference is what the definitions say."""

from __future__ import annotations

from pyconsul.config.keys import CONFIG
from pyconsul.config.reference import reference
from pyconsul.config.schema import SERVED, leaves


def test_the_reference_has_rows_for_keys_and_their_aliases() -> None:
    page = reference()
    assert "| `ports.http` | int | `8500` | Port of the HTTP API and the web UI; -1 is off. |" in page
    assert "| `check.interval` | duration |  |" in page
    assert "| `service.checks` | checks |  |" in page
    assert "| `-non-voting-server` | `read_replica` |" in page
    assert "| `non_voting_server` | `read_replica` |" in page
    assert "| `ca_file` | `tls.defaults.ca_file` |" in page


def test_every_key_is_there() -> None:
    page = reference()
    names = [path for path, _ in leaves(CONFIG.keys) if not path.startswith("service.check.")]
    assert len(names) > 300
    assert [name for name in names if f"`{name}`" not in page] == []


def test_every_key_that_is_not_served_has_its_reason_on_the_page() -> None:
    rows = reference().splitlines()
    unserved = {path: key.reason for path, key in leaves(CONFIG.keys) if key.effect != SERVED}
    assert {"ports.grpc", "tls.grpc.ca_file", "auto_config.enabled"} < unserved.keys()
    assert [
        path for path, why in unserved.items() if not why or not any(f"`{path}`" in row and why in row for row in rows)
    ] == []
