"""The warning about checks that share an ID, of which a node keeps only one."""

import io
import json
from pathlib import Path
from typing import Any

import pytest

from pyconsul.local.persistence import LocalFiles
from pyconsul_cli.command import Io
from pyconsul_cli.main import main
from tests.kit.memory import MemoryAgent
from tests.unit.local.harness import Replicated, local, service, ttl

SHARED = (
    'Check ID "health" is given to 2 checks, of service "shop" and service "mail". A node keeps only one check for '
    "an ID, whatever its case, and a service without a check counts as healthy. Give each check its own ID"
)
SHOP = service("shop"), [ttl("health", service_id="shop")]
MAIL = service("mail"), [ttl("health", service_id="mail")]


def checked(name: str, *check_ids: str) -> dict[str, Any]:
    """A service's definition for a file, with different checks."""
    return {"name": name, "checks": [{"id": id_, "ttl": f"{at}m"} for at, id_ in enumerate(check_ids, 1)]}


@pytest.mark.parametrize(
    ("services", "checks", "warning"),
    [
        ([checked("shop", "health"), checked("mail", "health")], [], SHARED),
        ([checked("shop", "health"), checked("mail", "Health")], [], 'of service "shop" and service "mail".'),
        ([checked("shop", "health")], [{"name": "health", "ttl": "1m"}], 'of service "shop" and the node.'),
        ([checked("shop", "health", "health")], [], '2 checks, of service "shop".'),
        ([checked(name, "health") for name in "abcde"], [], 'service "b" and service "c" and 2 more.'),
        ([checked("shop", "shop"), checked("mail", "mail")], [], ""),
        ([checked("shop", "first", "health"), checked("shop", "health")], [], ""),  # the later definition overrides
    ],
)
def test_validate_warns_of_a_shared_check_id_and_succeeds(
    tmp_path: Path, services: list[Any], checks: list[Any], warning: str
) -> None:
    file, stdout, stderr = tmp_path / "agent.json", io.BytesIO(), io.BytesIO()
    settings = {"data_dir": str(tmp_path), "bind_addr": "127.0.0.1", "node_name": "here"}
    file.write_text(json.dumps({**settings, "services": services, "checks": checks}))
    assert main(["validate", str(file)], Io(io.BytesIO(), stdout, stderr)) == 0
    assert stdout.getvalue() == b"Configuration is valid!\n"
    assert [warning in line for line in stderr.getvalue().decode().splitlines()] == ([True] if warning else [])


async def test_files_that_share_a_check_id_get_a_warning_at_the_start_and_each_reload(
    caplog: pytest.LogCaptureFixture,
) -> None:
    here = local(Replicated())
    await here.configure([SHOP, MAIL], [])
    await here.configure([SHOP, MAIL], [])
    assert caplog.messages == [SHARED, SHARED]


async def test_a_file_that_takes_the_id_of_a_persisted_check_gets_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    await local(Replicated(), LocalFiles(tmp_path)).register_service(*SHOP)
    restarted = local(Replicated(), LocalFiles(tmp_path))
    await restarted.load()
    await restarted.configure([MAIL], [])
    assert caplog.messages == [SHARED]


async def test_a_check_that_the_files_move_to_another_service_gets_no_warning(caplog: pytest.LogCaptureFixture) -> None:
    here = local(Replicated())
    await here.configure([SHOP], [])
    await here.configure([(SHOP[0], []), MAIL], [])
    assert caplog.messages == []


def at_agent(name: str) -> list[tuple[str, Any]]:
    return [("agent/service/register", {"Name": name, "Check": {"CheckID": "health", "TTL": "1m"}})]


def as_separate_check(name: str) -> list[tuple[str, Any]]:
    check = {"Name": "health", "ServiceID": name, "TTL": "1m"}
    return [("agent/service/register", {"Name": name}), ("agent/check/register", check)]


def in_catalog(name: str) -> list[tuple[str, Any]]:
    node = {"Node": "outside", "Address": "192.0.2.1"}
    return [
        ("catalog/register", {**node, "Service": {"Service": name}, "Check": {"Name": "health", "ServiceID": name}})
    ]


@pytest.mark.parametrize("requests", [at_agent, as_separate_check, in_catalog])
async def test_only_a_registration_that_takes_the_check_of_another_service_gets_a_warning(
    requests: Any, caplog: pytest.LogCaptureFixture
) -> None:
    agent, warnings = MemoryAgent(), []
    for name in ("shop", "shop", "mail"):
        for path, body in requests(name):
            reply = await agent.fetch("PUT", f"/v1/{path}", json.dumps(body).encode())
            assert reply.status == 200
        warnings.append(json.loads(reply.headers.get("X-Pyconsul-Warnings", "[]")))
    assert warnings == [[], [], [SHARED]]
    assert [SHARED in message for message in caplog.messages] == [True]
