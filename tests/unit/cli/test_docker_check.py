"""``docker check`` against a server: what it says, what it changes, and what it leaves alone."""

import io
import json
from collections.abc import Iterator
from typing import Any

import pytest

from pyconsul.client.http.client import Client
from pyconsul.client.http.settings import Settings
from pyconsul_cli.command import Io
from pyconsul_cli.main import main
from tests.kit.memory_thread import running_local_server
from tests.unit.cli.canned_agent import CannedAgent, Run

NETWORKS = "docker/network/v1.0/"
HALF_REMOVED = {"name": "old", "inDelete": True}
NOW = "-wait=0s"


class Keys:
    def __init__(self, address: str, client: Client) -> None:
        self.environ = {"CONSUL_HTTP_ADDR": address}
        self._client = client

    def put(self, key: str, value: object) -> None:
        assert self._client.put(f"/v1/kv/{key}", [("flags", "7")], json.dumps(value).encode()).body == b"true"

    def get(self, key: str) -> Any:
        answer = self._client.request("GET", f"/v1/kv/{key}")
        return answer.json_objects()[0] if answer.status == 200 else None


@pytest.fixture
def keys() -> Iterator[Keys]:
    """A network with a wrong count of its endpoints, and one that was removed halfway."""
    with running_local_server() as address, Client(Settings(f"http://{address}")) as client:
        found = Keys(address, client)
        found.put(f"{NETWORKS}network/1/", {"name": "web"})
        found.put(f"{NETWORKS}endpoint/1/a/", {})
        found.put(f"{NETWORKS}endpoint_count/1/", {"Count": 3})
        found.put(f"{NETWORKS}network/2/", HALF_REMOVED)
        yield found


SHOWN = """
1. Network old was removed only halfway
   Every Docker engine that starts crashes until this is cured. Those that run go on.
     delete docker/network/v1.0/network/2/

2. Network web has 1 endpoint, but Docker counts 3
   Docker refuses to remove it, because it believes that containers are connected.
     change docker/network/v1.0/endpoint_count/1/
       -  "Count": 3
       +  "Count": 1
"""


def test_docker_check_reports_inconsistent_keys_without_changing_them(run: Run, keys: Keys) -> None:
    code, stdout, stderr = run("docker", "check", NOW, environ=keys.environ)
    assert (code, stderr) == (2, "")
    assert stdout == f"{SHOWN}\nTo cure this: pyconsul docker check -fix\n"
    code, stdout, _ = run("docker", "check", "-fix", NOW, stdin=b"\n", environ=keys.environ)
    assert (code, stdout) == (2, f"{SHOWN}\nMake these changes? [y/N] Nothing was changed\n")
    assert keys.get(f"{NETWORKS}network/2/") is not None


def test_docker_check_fix_repairs_the_keys_so_that_the_next_check_finds_nothing(run: Run, keys: Keys) -> None:
    code, stdout, stderr = run("docker", "check", "-fix", "-yes", NOW, environ=keys.environ)
    assert (code, stdout, stderr) == (0, f"{SHOWN}\nCured: 2 of 2\n", "")
    assert keys.get(f"{NETWORKS}network/2/") is None
    count = keys.get(f"{NETWORKS}endpoint_count/1/")
    assert (count["Value"], count["Flags"]) == ("eyJDb3VudCI6MX0=", 7)
    assert run("docker", "check", environ=keys.environ) == (0, "Nothing is damaged below docker/\n", "")


def test_keys_that_change_during_the_confirmation_are_not_repaired(keys: Keys) -> None:
    class Slow(io.BytesIO):
        def readline(self, size: int | None = -1, /) -> bytes:
            keys.put(f"{NETWORKS}network/2/", {**HALF_REMOVED, "name": "changed"})
            keys.put(f"{NETWORKS}endpoint_count/1/", {"Count": 2})
            return b"yes\n"

    out, err = io.BytesIO(), io.BytesIO()
    code = main(["docker", "check", "-fix", NOW], Io(Slow(), out, err), keys.environ)
    assert (code, err.getvalue()) == (
        2,
        b"These keys have changed meanwhile. Nothing was done: try again\n",
    )
    assert keys.get(f"{NETWORKS}network/2/") is not None
    assert keys.get(f"{NETWORKS}endpoint_count/1/")["Value"] == "eyJDb3VudCI6IDJ9"


def test_dockers_keys_are_found_below_a_path_prefix(run: Run, keys: Keys) -> None:
    keys.put(f"team/a/{NETWORKS}network/3/", {"name": "far", "inDelete": True})
    code, stdout, _ = run("docker", "check", "-prefix=team/a", NOW, environ=keys.environ)
    assert code == 2
    assert stdout.startswith("\n1. Network far was removed only halfway")


def test_docker_check_fails_on_a_malformed_kv_response(run: Run, agent: CannedAgent) -> None:
    agent.says(f"GET /v1/kv/{NETWORKS}", {"hello": 1})
    code, stdout, stderr = run("docker", "check", environ=agent.environ)
    assert (code, stdout) == (1, "")
    assert stderr == "Error querying Consul agent: Expected `array`, got `object`\n"
