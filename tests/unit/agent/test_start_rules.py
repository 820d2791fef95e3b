"""``validate`` says what a start would say, and a mistake in a configuration never ends in a traceback."""

import io
import logging
from collections.abc import AsyncIterator, Iterator
from pathlib import Path

import pytest

from pyconsul.agent.auto_join.errors import DiscoveryError
from pyconsul.agent.context import Environment
from pyconsul.agent.node_id import setup_node_id
from pyconsul.agent.open_server import open_server
from pyconsul.agent.supervisor import Supervisor
from pyconsul.agent.validation import check_after_banner, check_before_banner
from pyconsul.config.build import load, validate_files
from pyconsul.errors import PyconsulError
from pyconsul.local.persistence import LocalFiles
from pyconsul.model.catalog import Service
from pyconsul.testing.processes import AddressBlock
from pyconsul_cli.certificates import create_ca
from pyconsul_cli.command import Io
from pyconsul_cli.main import main

SCRIPTS_ARE_OFF = (
    "Failed to register check 'x': Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or "
    "'enable_local_script_checks' to true"
)
ENTRY = "config_entries.bootstrap[0]: "
WATCH = "Failed to parse watch (watches[0]): "

REFUSED = {
    'check { ttl = "10s" }': "Failed to register check '': CheckID missing",
    'check { id = "x" ttl = "10s" service_id = "no" }': (
        "Failed to register check '': ServiceID \"no\" does not exist"
    ),
    "ports { server = -1 }": "server-port must be greater than zero",
    "ports { serf_lan = 0 }": "serf-lan-port must be greater than zero",
    'config_entries { bootstrap { kind = "nope" name = "x" } }': f"{ENTRY}invalid config entry kind: nope",
    'config_entries { bootstrap { kind = "service-defaults" } }': f"{ENTRY}Name is required",
    'config_entries { bootstrap { kind = "service-defaults" name = "x" nope = "x" } }': (
        f'{ENTRY}1 error occurred:\n\t* invalid config key "nope"\n\n'
    ),
    'ca_path = "nowhere"': "lstat nowhere: no such file or directory",
    'ca_path = "empty"': "Error loading from CAPath: no CAs found in empty",
    'ca_file = "nowhere.pem"': "Error loading from nowhere.pem: open nowhere.pem: no such file or directory",
    'tls { https { ca_file = "text" } }': "Error loading CA File: Couldn't parse PEM in: text",
    'watches { type = "nope" args = ["true"] }': f"{WATCH}Unsupported watch type: nope",
    'encrypt = "YWJj"': "Failed to configure keyring: Invalid key: key size must be 16, 24 or 32 bytes",
    'recursors = ["a:b"]': "recursors: ",
    'log_level = "loud"': "Invalid log level: loud",
    'node_id = "x"': "failed to setup node ID: specified NodeID is invalid: uuid string is wrong length",
}
TAKEN = [
    'retry_join = ["provider=aws", "provider=nosuch a", "exec=nosuch"] retry_join_wan = ["provider=k8s"]',
    'check { id = "x" alias_service = "web" }',
    'check { id = "x" ttl = "10s" status = "Passing" }',
    'service { name = "w" check { ttl = "10s" status = "ok" } }',
    'config_entries { bootstrap { kind = "service-defaults" name = "x" protocol = 5 } }',
    "ports { serf_wan = -1 http = 0 dns = 0 }",
    'ca_path = "ca.pem"',
    'ca_path = "folder"',
    "raft_trailing_logs = -1",
]


@pytest.fixture(scope="module")
def address() -> Iterator[str]:
    block = AddressBlock()
    yield block.address(1)
    block.release()


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "empty").mkdir()
    (tmp_path / "text").write_text("no certificate")
    (tmp_path / "folder" / "deep").mkdir(parents=True)
    pem = create_ca(30, "consul", "", "", ()).certificate_pem
    for name in ("ca.pem", "folder/deep/ca"):
        (tmp_path / name).write_bytes(pem)
    return tmp_path


def write(folder: Path, address: str, text: str) -> str:
    common = f'data_dir = "data" node_name = "here" bind_addr = "{address}" client_addr = "{address}"'
    (folder / "c.hcl").write_text(f"{common} server = true bootstrap = true\n{text}\n")
    return "c.hcl"


def validate(file: str) -> str:
    """What is wrong; "" if it is valid."""
    output = io.BytesIO()
    code = main(["validate", file], Io(io.BytesIO(), output, output))
    told = output.getvalue().decode()
    assert (code == 0) == told.endswith("Configuration is valid!\n")
    return "" if code == 0 else told.removeprefix("Config validation failed: ").removesuffix("\n")


@pytest.fixture(autouse=True)
def no_lookups(monkeypatch: pytest.MonkeyPatch) -> None:
    """Real ones would start processes that ask the metadata service of a cloud."""

    async def lookups(entry: str, timeout_seconds: float) -> AsyncIterator[DiscoveryError]:
        while True:
            yield DiscoveryError("there is no cloud")

    monkeypatch.setattr("pyconsul.agent.joining.lookups", lookups)


async def start(file: str) -> str:
    """Why an agent does not start; "" if it does."""
    supervisor = Supervisor(logging.getLogger("agent"))
    try:
        config = load(["-config-file", file])
        check_before_banner(config)
        node_id = setup_node_id(config.node_id, config.data_dir, None)
        check_after_banner(config)
        agent = await open_server(config, Environment(node_id, Path(config.data_dir), supervisor))
        await agent.start()
    except PyconsulError as error:
        return str(error)
    finally:
        await supervisor.stop()
    return ""


@pytest.mark.parametrize("text", REFUSED)
async def test_validate_refuses_what_keeps_an_agent_from_starting(folder: Path, address: str, text: str) -> None:
    file = write(folder, address, text)
    why = validate(file)
    assert why.startswith(REFUSED[text].rstrip("\n"))
    assert (await start(file)).rstrip("\n") == why.rstrip("\n")


@pytest.mark.parametrize("text", TAKEN)
async def test_an_agent_starts_with_a_configuration_that_validate_accepts(
    folder: Path, address: str, text: str
) -> None:
    file = write(folder, address, text)
    assert validate(file) == ""
    assert await start(file) == ""


async def test_script_check_without_the_enable_flag_warns_in_validate_and_fails_at_start(
    folder: Path, address: str
) -> None:
    """Units of such agents run ``validate`` before each start."""
    check = 'check { name = "x" args = ["true"] interval = "10s" }'
    file, output = write(folder, address, check), io.BytesIO()
    assert main(["validate", file], Io(io.BytesIO(), output, output)) == 0
    assert b"starts only with -enable-local-script-checks" in output.getvalue()
    assert await start(file) == SCRIPTS_ARE_OFF
    file, output = write(folder, address, f"{check} enable_local_script_checks = true"), io.BytesIO()
    assert main(["validate", file], Io(io.BytesIO(), output, output)) == 0
    assert b"script" not in output.getvalue()


def test_validate_accepts_a_check_for_a_service_persisted_in_the_data_dir(folder: Path, address: str) -> None:
    """The data directory tells."""
    file = write(folder, address, 'check { id = "x" ttl = "10s" service_id = "web" }')
    assert validate(file) != ""
    LocalFiles(folder / "data").save_service(Service("here", "web", "web"))
    assert validate(file) == ""


@pytest.mark.storage
@pytest.mark.parametrize("consuls", ["raft.db", "wal/wal-meta.db"])
def test_validate_refuses_a_data_dir_that_holds_only_consul_raft_data(folder: Path, address: str, consuls: str) -> None:
    file = write(folder, address, "")
    path = folder / "data" / "raft" / consuls
    path.parent.mkdir(parents=True)
    path.touch()
    told = validate(file)
    assert told.startswith("data holds the data of a Consul server")
    assert "pyconsul migrate: see docs/operate/replace-consul.md" in told
    assert validate_files([file]).warnings == ("bootstrap = true: do not enable unless necessary",)
    (folder / "data" / "raft" / "0000000001-1-a.wal").touch()  # ours has been there, too
    assert validate(file) == ""
    assert "data also holds the data of a Consul server, which is not used" in validate_files([file]).warnings
