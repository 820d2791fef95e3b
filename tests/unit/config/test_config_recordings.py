"""What a real Consul said about command lines and files, said again: recordings of ``agent`` and ``validate``."""

import contextlib
import ipaddress
import json
import re
import resource
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pyconsul.agent.definition_validation import validate_definitions
from pyconsul.agent.node_id import setup_node_id
from pyconsul.agent.process.banner import LOG_FOLLOWS, banner
from pyconsul.codec.go_flags import FlagError
from pyconsul.config.addresses import HostNetwork
from pyconsul.config.build import load, validate_files
from pyconsul.config.checks import check_start
from pyconsul.config.interface_address import InterfaceAddress
from pyconsul.config.interfaces import DefaultRoute
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import ConfigError
from pyconsul.logs.agent_log import AgentLog
from pyconsul.storage.text_file import TextFile
from pyconsul.version import VERSION
from pyconsul_cli.certificates import create_ca
from tests.support.paths import ROOT

RECORDINGS: list[dict[str, Any]] = json.loads((ROOT / "compat/replay/cli/cli.json").read_text(encoding="utf-8"))
AGENT_ERRORS = [case for case in RECORDINGS if case["group"] == "agent" and case["stderr"].strip()]
BANNERS = [case for case in RECORDINGS if case["group"] == "agent" and case["stdout"].startswith("==> Starting")]
VALIDATE = [case for case in RECORDINGS if case["group"] == "validate"]
VALIDATE_FILES = [case for case in VALIDATE if not all(word.startswith("-") for word in case["argv"][1:])]
"""The others are about the command's own flags."""

FILES = {
    "afile": "x",
    "unknown.json": '{"data_dir": "d", "nosuch_key": 1, "ports": {"https": 8501, "foo": 1}}',
    "unknown.hcl": 'data_dir = "d"\nnosuch_key = 1\n',
    "bad.json": '{"data_dir": ',
    "bad.hcl": "data_dir = \nfoo {\n",
    "type.json": '{"bootstrap_expect": "three", "server": true}',
    "type2.json": '{"server": "yes", "data_dir": 5}',
    "dur.json": '{"session_ttl_min": "ten"}',
    "mult.json": '{"performance": {"raft_multiplier": 11}}',
    "noext.conf": '{"data_dir": "d"}',
    "cd1/10-a.hcl": 'datacenter = "from-10-a"\nnode_name = "n10a"\n',
    "cd1/20-b.json": '{"datacenter": "from-20-b"}',
    "cd1/30-c.txt": "not configuration",
    "cd1/sub/40-d.hcl": "broken {",
    "cd2/01-z.hcl": 'datacenter = "from-cd2"\n',
    "one.hcl": 'datacenter = "from-one"\n',
    "v/ok.hcl": 'data_dir = "/dd"\nbind_addr = "127.0.0.50"\n',
    "v/ok.json": '{"data_dir": "/dd", "bind_addr": "127.0.0.50", "server": true, "bootstrap": true}',
    "v/warn.hcl": 'data_dir = "/dd"\nbind_addr = "127.0.0.50"\nserver = true\nbootstrap_expect = 2\nui = true\n',
    "v2/a.json": '{"data_dir": "/dd"}',
    "v2/b.hcl": 'bind_addr = "127.0.0.50"\n',
    "v2/c.txt": "x",
    "v2/sub/d.json": "{",
    "v/conf": 'data_dir = "/dd"\nbind_addr = "127.0.0.50"\n',
    "v/m1.json": '{"data_dir": "/dd", "bind_addr": "127.0.0.50", "datacenter": "one"}',
    "v/m2.json": '{"data_dir": "/dd", "bind_addr": "127.0.0.50", "datacenter": "two words"}',
    "v/ent.hcl": (
        'data_dir = "/dd"\nbind_addr = "127.0.0.50"\nlicense_path = "x"\nread_replica = true\n'
        "audit { enabled = true }\n"
    ),
    "v/seg.hcl": 'data_dir = "/dd"\nbind_addr = "127.0.0.50"\nsegment = "alpha"\n',
    "v/dep.hcl": (
        'data_dir = "/dd"\nbind_addr = "127.0.0.50"\nacl_datacenter = "dc1"\nui = true\nui_dir = "x"\n'
        "acl_enforce_version_8 = true\n"
    ),
    "v/dep2.hcl": (
        'data_dir = "/dd"\nbind_addr = "127.0.0.50"\nacl_datacenter = "dc1"\nui = true\nacl_enforce_version_8 = true\n'
    ),
    "v/script.hcl": 'data_dir = "/dd"\nbind_addr = "127.0.0.50"\nenable_script_checks = true\n',
    "v/svc.hcl": (
        'data_dir = "/dd"\nbind_addr = "127.0.0.50"\n'
        'service { name = "a" check { tcp = "127.0.0.1:1" interval = "5" } }\n'
    ),
    "v/str.json": '{"data_dir": "/dd", "ports": {"http": "8500"}}',
    "v/boolstr.hcl": 'data_dir = "/dd"\nserver = "true"\n',
    "v/empty.json": "",
    "v/dup.json": '{"data_dir": "/no", "bind_addr": "127.0.0.50", "data_dir": "/dd"}',
    "v/perf.hcl": 'data_dir = "/dd"\nbind_addr = "127.0.0.50"\nperformance { raft_multiplier = 0 }\n',
}

_MADE = create_ca(30, "consul", "", "", ())
AUTHORITY = {
    "consul-agent-ca.pem": _MADE.certificate_pem,
    "dc1-server-consul-0.pem": _MADE.certificate_pem,
    "dc1-server-consul-0-key.pem": _MADE.key_pem,
}
"""The files of the recordings. An authority's certificate does as well as any."""

V0 = InterfaceAddress("v0", ipaddress.ip_address("10.20.0.2"), 24)
SECOND = InterfaceAddress("v0", ipaddress.ip_address("10.20.0.3"), 24)
LO = InterfaceAddress("lo", ipaddress.ip_address("127.0.0.1"), 8, loopback=True)


def case_id(case: dict[str, Any]) -> str:
    return str(case["name"])


def network_of(case: dict[str, Any]) -> HostNetwork:
    """The host that the recording's setup describes."""
    setup = case["setup"]
    if "two private IPv4" in setup:
        interfaces = [LO, V0, SECOND]
    elif "no interface that is up" in setup:
        interfaces = []
    elif "only the loopback interface" in setup:
        interfaces = [LO]
    else:
        interfaces = [LO, V0]
    return HostNetwork(lambda: interfaces, lambda: [DefaultRoute("v0")])


Loaded = Callable[[dict[str, Any]], RuntimeConfig]


def with_files(folder: Path) -> Path:
    for name, text in FILES.items():
        path = folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text, encoding="utf-8")
    for name in ("uidir", "logs", "data", "tls"):
        (folder / name).mkdir()
    for kind, pem in AUTHORITY.items():
        (folder / "tls" / kind).write_bytes(pem)
    return folder


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return with_files(tmp_path)


@pytest.fixture(scope="module")
def loaded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Loaded]:
    """Loads the configuration of a recording once, in a folder that no test changes."""
    folder = with_files(tmp_path_factory.mktemp("banners"))
    configs: dict[int, RuntimeConfig] = {}

    def config_of(case: dict[str, Any]) -> RuntimeConfig:
        if id(case) not in configs:
            configs[id(case)] = load(
                argv_of(case, folder), network=network_of(case), hostname=lambda: "myhost.example.org"
            )
        return configs[id(case)]

    with contextlib.chdir(folder):
        yield config_of


def argv_of(case: dict[str, Any], folder: Path) -> list[str]:
    return [word.replace("DATA_DIR", f"{folder}/data") for word in case["argv"][1:]]


def mask(text: str, folder: Path) -> str:
    """Without the lines that say more than Consul does: the place, or how to mend it."""
    return re.sub(r"\n\t(?!\*).*", "", text.replace(f"{folder}/data", "DATA_DIR"))


@pytest.mark.parametrize("case", AGENT_ERRORS, ids=case_id)
def test_startup_errors_are_those_of_consul(case: dict[str, Any], folder: Path) -> None:
    if case["name"] == "http limit above the file descriptor limit" and sys.platform != "linux":
        pytest.skip("needs Linux")  # for its hard limit
    if case["name"] == "node-id file is damaged":
        (folder / "data" / "node-id").write_text("damaged")
    if case["name"] == "old mdb directory present":
        (folder / "data" / "mdb").mkdir()
    expected = str(case["stderr"])
    with pytest.raises(ConfigError) as caught:
        config = load(argv_of(case, folder), network=network_of(case))
        validate_definitions(config)
        setup_node_id(config.node_id, config.data_dir, TextFile(folder / "data" / "node-id"))
        AgentLog(config.log, root="agent-of-recordings").stop()
    text = mask(str(caught.value), folder)
    if isinstance(caught.value, FlagError):
        assert expected.startswith(f"{text}\nUsage:\n")
        assert expected.endswith(f"==> error parsing flags: {text}\n")
        return
    if "file descriptors" in expected:
        expected = expected.replace("20000", str(resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
    if "{{ADVICE" in expected:  # two lines of our own words
        assert f"==> {text}\n".splitlines()[0] == expected.splitlines()[0]
        assert len(text.splitlines()) == 3
        return
    if "nosuch/x-" in expected:  # the time in a file's name
        before, after = "==> Failed to setup logging: open nosuch/x-", ".log: no such file or directory"
        assert f"==> {text}".startswith(before) and text.endswith(after)
        return
    assert f"==> {text}\n" == expected


@pytest.mark.parametrize("case", BANNERS, ids=case_id)
def test_the_startup_banner_is_that_of_consul(case: dict[str, Any], loaded: Loaded) -> None:
    shown = case["stdout"].partition(f"{LOG_FOLLOWS}\n\n")[0] + f"{LOG_FOLLOWS}\n\n"
    node_id = shown.partition("Node ID: '")[2].partition("'")[0]
    config = loaded(case)
    shown = shown.replace(f"\n{LOG_FOLLOWS}", f"               Program: 'pyconsul {VERSION}'\n\n{LOG_FOLLOWS}")
    assert banner(config, node_id) == re.sub(r"gRPC: .*, DNS", "gRPC: -1, gRPC-TLS: -1, DNS", shown)
    if case["argv"].count("-node-id=11111111-2222-3333-4444-AAAAAAAAAAAA"):
        assert config.node_id == node_id


@pytest.mark.parametrize("case", BANNERS, ids=case_id)
def test_errors_after_the_banner_are_those_of_consul(case: dict[str, Any], loaded: Loaded) -> None:
    config = loaded(case)
    marks = ("Failed to configure keyring", "Protocol version", "Unsupported default ACL policy")
    if any(mark in case["stdout"] for mark in marks):
        with pytest.raises(ConfigError) as caught:
            check_start(config)
        assert f'[ERROR] agent: Error starting agent: error="{caught.value}"' in case["stdout"]
    else:
        check_start(config)


@pytest.mark.parametrize("case", BANNERS, ids=case_id)
def test_config_warnings_match_the_recorded_log_of_consul(case: dict[str, Any], loaded: Loaded) -> None:
    config = loaded(case)
    if config.log.level not in ("warn", "info", "INFO"):
        return
    # Consul logs them once more below another name: that is how the log tells which lines they are (a reload repeats).
    head, mark = case["stdout"], " [WARN]  agent.auto_config: "
    logged = list(dict.fromkeys(line.partition(mark)[2] for line in head.splitlines() if mark in line))
    assert list(config.warnings) == logged


@pytest.mark.parametrize("case", VALIDATE_FILES, ids=case_id)
def test_validate_gives_the_result_that_consul_gave(case: dict[str, Any], folder: Path) -> None:
    words = [word for word in case["argv"][1:] if not word.startswith("-")]
    options = [word.partition("=")[2] for word in case["argv"] if word.startswith("-config-format=")]
    name, holds, text = case["setup"].partition(" holds: ")
    if holds:
        (folder / name).write_text(text.replace(" / ", "\n") + "\n", encoding="utf-8")
    expected = str(case["stderr"])
    try:
        config = validate_files(words, *options, network=network_of(case))
    except ConfigError as error:
        assert case["exit"] == 1, f"refused: {error}"
        prefix = "" if str(error).startswith("-config-format") else "Config validation failed: "
        if "{{ADVICE" in expected:
            assert f"{prefix}{error}".splitlines()[0] == expected.splitlines()[0]
        else:
            assert f"{prefix}{mask(str(error), folder)}\n" == expected
        return
    if case["name"] == "byte order mark":
        return  # refused by Consul; Notepad writes it
    assert case["exit"] == 0
    if "-quiet" not in case["argv"]:
        assert "".join(f"{warning}\n" for warning in config.warnings) == expected


def test_enough_error_banner_and_validate_recordings_are_loaded() -> None:
    assert len(AGENT_ERRORS) > 60 and len(BANNERS) > 50 and len(VALIDATE) > 40
