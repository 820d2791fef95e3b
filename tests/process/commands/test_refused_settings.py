"""Settings that ``validate`` and a starting agent both refuse."""

from pathlib import Path

import pytest

from tests.kit.processes import run_command
from tests.unit.cli.conftest import Run


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ('server = true connect { ca_provider = "vault" }', 'unknown CA provider "vault"'),
        ("server = true auto_encrypt { tls = true }", "auto_encrypt.tls"),
        ("server = true tls { internal_rpc { verify_incoming = true } }", "VerifyIncoming"),
        ("server = true tls { internal_rpc { verify_outgoing = true } }", "VerifyOutgoing"),
    ],
)
@pytest.mark.slow
def test_validate_and_agent_refuse_a_setting_that_cannot_work(run: Run, tmp_path: Path, text: str, why: str) -> None:
    file = tmp_path / "agent.hcl"
    file.write_text(f'data_dir = "{tmp_path}" bind_addr = "127.0.0.1" {text}')
    code, out, err = run("validate", str(file))
    assert code == 1 and why in out + err
    ended = run_command("agent", f"-config-file={file}")
    assert ended.returncode == 1 and why in ended.stdout + ended.stderr
