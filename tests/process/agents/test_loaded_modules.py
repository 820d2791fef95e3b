"""What an agent loads when it starts: every module costs processor time, each time."""

import subprocess
import sys

import pytest

RARELY_NEEDED = {
    "cryptography",
    "ctypes",
    "email",
    "html",
    "jwt",
    "pyconsul.codec.expression",
    "pyconsul.docker",
    "pyconsul.server.backups.archives",
    "pyconsul.api.ui",
    "re2",
    "tarfile",
    "tempfile",
}
OF_SERVERS = {"pyconsul.server.consensus_server", "pyconsul.raft.core", "pyconsul.storage.wal"}


def loaded_by(code: str) -> set[str]:
    """The modules that are loaded when Python has run this."""
    command = [sys.executable, "-c", f"{code}; import sys; print(*sys.modules)"]
    return set(subprocess.run(command, capture_output=True, text=True, check=True).stdout.split())


@pytest.mark.gate
@pytest.mark.parametrize(
    ("module", "unwanted"),
    [
        ("pyconsul.agent.main", RARELY_NEEDED | OF_SERVERS),
        ("pyconsul.agent.open_client", RARELY_NEEDED | OF_SERVERS),
        ("pyconsul.agent.open_server", RARELY_NEEDED),
    ],
)
def test_importing_an_agent_does_not_load_rarely_needed_modules(module: str, unwanted: set[str]) -> None:
    assert not unwanted & loaded_by(f"import {module}")


def test_the_expiry_check_without_certificates_does_not_import_cryptography() -> None:
    code = "from pyconsul.agent.certificate_expiry import expiring_soon; expiring_soon([], 0)"
    assert "cryptography" not in loaded_by(code)
