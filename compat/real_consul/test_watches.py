"""The handlers of watches get from pyconsul what they get from Consul: in the configuration, and from the command."""

import json
import re
import subprocess
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from compat.real_consul.conftest import Start
from compat.real_consul.later_fields import ADDED_TO_RESPONSES, without_fields
from compat.replay.cli.runner import run_line
from tests.kit.processes import MANAGEMENT, AgentProcess, call_api, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

PROXY = {
    "destination_service_name": "web",
    "local_service_port": 80,
    "config": {"b": 1, "a": "<"},
    "upstreams": [{"destination_name": "db", "local_bind_port": 1, "mesh_gateway": {"mode": "local"}}],
    "expose": {"paths": [{"path": "/a", "local_path_port": 2, "listener_port": 3}]},
    "transparent_proxy": {"outbound_listener_port": 4},
}
SERVICES = [
    {"name": "bare"},
    {
        "name": "web",
        "port": 80,
        "tags": ["a", "b"],
        "meta": {"z": "<ü>", "a": "\t"},
        "tagged_addresses": {"wan": {"address": "192.0.2.9", "port": 1}},
        "weights": {"passing": 3, "warning": 0},
        "connect": {"native": True},
        "check": {"ttl": "1h", "status": "passing", "notes": "n"},
    },
    {"name": "socket", "socket_path": "/run/a"},
    {"name": "proxy", "kind": "connect-proxy", "port": 81, "proxy": PROXY},
]
EXTERNAL = {
    "Node": "external",
    "Address": "192.0.2.1",
    "Service": {"Service": "db"},
    "Checks": [
        {"CheckID": "node", "Name": "n", "Status": "warning"},
        {"CheckID": "db", "Name": "d", "ServiceID": "db", "Definition": {"HTTP": "http://a", "Interval": "90s"}},
    ],
}
WATCHES: list[dict[str, Any]] = [
    *({"type": "key", "key": key} for key in ("app/a", "/app/a", "//app//a", "./app/b/../a", "app/ ?#%ü", "none")),
    *({"type": "keyprefix", "prefix": prefix} for prefix in ("app/", "/app//", "/", ".", "app/.", "none/")),
    {"type": "services"},
    {"type": "nodes"},
    *({"type": "service", "service": name} for name in ("bare", "/web", "socket", "proxy", "db", "none")),
    {"type": "service", "service": "web", "tag": "a", "passingonly": True, "stale": True, "datacenter": "dc1"},
    {"type": "checks", "service": "./web"},
    {"type": "checks", "state": "warning"},
    {"type": "event", "name": "deploy"},
    *({"type": "agent_service", "service_id": name} for name in ("bare", "/web", "socket", "proxy")),
]
OWN = r'"(?:(?:Create|Modify)Index|LTime)": ?\d+|"ID": ?"[0-9a-f-]{36}"|"Meta": ?\{\s*"consul-[^}]*\}'
"""What differs between any two agents."""
VIRTUAL = r'"TaggedAddresses":\{"consul-virtual":\{[^}]*\}\},|"consul-virtual":\{[^}]*\},'
"""Only Consul gives virtual addresses to the services of a mesh."""
HASH = r'"ContentHash":"\w+"'
"""It also covers fields that Consul 1.12 lacks."""


def configured(start: Start, folder: Path, real: bool) -> AgentProcess:
    folder.mkdir()
    watches = [{**watch, "args": ["sh", "-c", f"cat >> {folder}/{at}"]} for at, watch in enumerate(WATCHES)]
    acl = {"default_policy": "deny", "tokens": {"agent": MANAGEMENT}}
    services = [{**service, "token": MANAGEMENT} for service in SERVICES]
    (folder / "own.json").write_text(json.dumps({"acl": acl, "services": services}))
    agent = start(f"-config-file={folder}/own.json", real=real)
    # Before there is a leader, requests would fail, and be repeated only after a pause.
    (folder / "own.json").write_text(json.dumps({"acl": acl, "services": services, "watches": watches}))
    call_api(agent, "PUT", "/v1/agent/reload")
    wait_for("all handlers have run", lambda: all((folder / str(at)).exists() for at in range(len(WATCHES))))
    agent.kv_put("app/a?flags=7", b"<1>")
    agent.kv_put("app/%20%3F%23%25%C3%BC", b"")
    call_api(agent, "PUT", "/v1/catalog/register", EXTERNAL)
    call_api(agent, "PUT", "/v1/agent/service/register", {"Name": "bare", "Tags": ["changed"]})
    call_api(agent, "PUT", "/v1/event/fire/deploy")
    return agent


def shared(text: str) -> str:
    """JSON without whitespace and without the fields that Consul 1.12 lacks. The order of fields is kept."""
    return text and json.dumps(without_fields(json.loads(text), ADDED_TO_RESPONSES), separators=(",", ":"))


def last_input(agent: AgentProcess, file: Path) -> str:
    line = re.sub(VIRTUAL, "", shared(file.read_text().rstrip().rpartition("\n")[2]))
    line = line.replace('"web":["b","a"]', '"web":["a","b"]')  # Consul's list of services has tags in random order
    return re.sub(rf"{OWN}|{HASH}|{agent.name}|{re.escape(agent.address)}", "…", line)


def test_handlers_of_every_watch_type_get_the_same_input_as_from_consul(
    start: Start, consul: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The watches of the configuration have no token but that of the agent's environment."""
    monkeypatch.setenv("CONSUL_HTTP_TOKEN", MANAGEMENT)
    theirs, ours = configured(start, tmp_path / "theirs", True), configured(start, tmp_path / "ours", False)

    def are_equal(at: int) -> bool:
        wanted, got = last_input(theirs, tmp_path / f"theirs/{at}"), last_input(ours, tmp_path / f"ours/{at}")
        assert got == wanted, f"\nwant {wanted}\ngot  {got}"
        return "none" in str(WATCHES[at]) or got not in ("", "null", "[]", "{}")

    for at, watch in enumerate(WATCHES):
        wait_for(f"the same input for {watch}", partial(are_equal, at))

    environ = {"CONSUL_HTTP_ADDR": theirs.http_url, "CONSUL_HTTP_TOKEN": MANAGEMENT, "CHECKPOINT_DISABLE": "1"}

    def print_the_same(words: list[str]) -> bool:
        done = subprocess.run([consul, *words], env=environ, capture_output=True, text=True, timeout=60, check=True)
        code, stdout, stderr = run_line(words, None, environ)
        assert (code, shared(stdout), stderr) == (0, shared(done.stdout), "")
        return True

    for watch in WATCHES:
        if watch["type"] != "agent_service":
            words = ["watch", *(f"-{name}={value}" for name, value in watch.items())]
            wait_for(f"the same output for {words}", partial(print_the_same, words))
