"""The completion scripts follow the declarations; starting is cheap."""

import subprocess
import sys
from pathlib import Path

import pytest

from pyconsul_cli import completion
from tests.support.paths import ROOT
from tests.unit.cli.canned_agent import Run


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_is_installed_and_taken_away(run: Run, tmp_path: Path, shell: str) -> None:
    start_up = tmp_path / f".{shell}rc"
    if shell != "fish":
        start_up.write_text("alias x=y\n")
    environ = {"SHELL": f"/bin/{shell}", "HOME": str(tmp_path)}
    for _ in range(2):
        code, stdout, stderr = run("-autocomplete-install", environ=environ)
        assert (code, stderr) == (0, "")
    script = Path(stdout.removeprefix("Written: ").strip())
    assert "list-peers" in script.read_text() and "modify-index" in script.read_text()
    if shell != "fish":
        assert start_up.read_text().count(completion.MARK) == 1
    assert run("--autocomplete-uninstall", environ=environ)[0] == 0
    assert not script.exists()
    if shell != "fish":
        assert start_up.read_text() == "alias x=y\n"


def test_bash_completes_commands_and_flags(tmp_path: Path) -> None:
    script = tmp_path / "completion"
    script.write_text(completion.bash_script())

    def complete(*words: str) -> list[str]:
        line = " ".join(f"'{word}'" for word in words)
        setting = f"COMP_WORDS=(pyconsul {line}); COMP_CWORD={len(words)}"
        program = f'source {script}; {setting}; _pyconsul; echo "${{COMPREPLY[@]}}"'
        return subprocess.run(["bash", "-c", program], capture_output=True, text=True, check=True).stdout.split()

    assert complete("memb") == ["members"]
    assert complete("operator", "raft", "li") == ["list-peers"]
    assert complete("kv", "get", "-rec") == ["-recurse"]


def test_the_members_command_imports_no_heavy_modules() -> None:
    program = (
        "import sys; from pyconsul_cli.main import main; "
        "main(['members'], environ={'CONSUL_HTTP_ADDR': '127.0.0.1:1'}); print(*sys.modules, sep='\\n')"
    )
    sources = {"PYTHONPATH": f"{ROOT / 'cli'}:{ROOT}"}
    done = subprocess.run(
        [sys.executable, "-S", "-c", program], env=sources, capture_output=True, text=True, check=True
    )
    heavy = {"asyncio", "aiohttp", "uvloop", "msgspec", "dataclasses", "typing", "http.client", "ssl", "re", "json"}
    assert heavy & set(done.stdout.split()) == set()


def test_maintenance_of_an_instance_does_not_load_the_python_client(agent) -> None:
    agent.says("GET /v1/agent/service/web", {"Meta": {}})
    agent.says("PUT /v1/agent/service/maintenance/web", b"")
    program = (
        "import sys; from pyconsul_cli.main import main; "
        f"assert main(['maint', '-enable', '-service=web'], environ={agent.environ}) == 0; print(*sys.modules)"
    )
    assert "pyconsul.client.requests" not in subprocess.check_output([sys.executable, "-c", program], text=True).split()
