"""``pyconsul migrate`` between Consul and our servers, both ways, while programs write."""

import json
import subprocess
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any

import pytest

from compat.real_consul.conftest import MESH
from compat.real_consul.consul_release import Old
from compat.real_consul.moving_fleet import add_entry_of_a_later_kind
from pyconsul.client import txn
from pyconsul.client.blocking import Client
from tests.kit.processes import PYCONSUL, AgentProcess, run_command, wait_for
from tests.support.key_writer import Writer

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400), pytest.mark.storage]  # Consul may have to be built

KEYS = 5_000
WRITERS = 3
ODD = ["a//b", "/a", "a/../b", "a/./b", "ü ?#%2F", "a/", "tab\t", "k" * 500]
"""Names that no path holds, or only escaped."""


@pytest.mark.parametrize("back", [False, True], ids=["to ours", "back to Consul"])
def test_migrate_loses_no_concurrent_writes_even_when_killed_and_restarted(
    start: Callable[..., AgentProcess], back: bool
) -> None:
    """The command is killed in between, and started again."""
    old, new = start(real=not back), start(real=back)
    with ExitStack() as stack:
        source = stack.enter_context(Client(old.http_url, token=old.token))
        for first in range(0, KEYS, 50):
            source.transaction(
                [txn.put(f"old/{n:06}", bytes([n % 256]) * (n % 300), n) for n in range(first, first + 50)]
            )
        for number, key in enumerate(ODD):
            source.transaction([txn.put(key, b"\0\xff" * 150_000, number)])
        writers = [Writer(old.http_url, number, old.token) for number in range(WRITERS)]
        for writer in writers:
            stack.callback(writer.stop)
        command = [*PYCONSUL, "migrate", f"-http-addr={new.http_url}", f"-from={old.http_url}"]
        command += [f"-token={old.token}", f"-remote-token={old.token}"]

        def migrate() -> subprocess.Popen[bytes]:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
            stack.callback(process.kill)
            return process

        interrupted = migrate()
        wait_for("half of the keys are there", lambda: new.kv_get(f"old/{KEYS // 2:06}") is not None)
        interrupted.kill()
        interrupted.communicate()
        process = migrate()
        for writer in writers:
            wait_for("more writes", partial(writer.has_written, writer.writes + 100))
        wait_for("all keys are there", lambda: new.kv_get(f"old/{KEYS - 1:06}") is not None)
        for writer in writers:
            writer.stop()
        output, _ = process.communicate(b"\n")
        assert process.returncode == 0, output
        assert b"Both sides have the same" in output and b"keys of its own" not in output
        target = stack.enter_context(Client(new.http_url, token=old.token))
        found, wanted = ([entry._replace(modify_index=0) for entry in side.kv.list()] for side in (target, source))
        assert found == wanted
        lived = {entry.key: entry.value for entry in found if entry.key.startswith("live/")}
        assert lived == {key: value for writer in writers for key, value in writer.last.items()}


def test_migrate_copies_keys_and_snapshots_from_an_old_consul_and_a_snapshot_back(
    start: Callable[..., AgentProcess], old_consul: Old
) -> None:
    old, new = start(MESH, real=old_consul), start()

    def create(agent: AgentProcess, path: str, body: object, method: str = "PUT") -> Any:
        response = agent.request(method, path, json.dumps(body).encode())
        assert response.status == 200, response
        return response.json()

    def migrate(way: str, *flags: str, token: str = old.token, own: str = new.token) -> tuple[int, str]:
        words = f"-http-addr={new.http_url}", f"-token={own}", f"-{way}={old.http_url}", f"-remote-token={token}"
        done = run_command("migrate", *words, *flags)
        return done.returncode, done.stdout + done.stderr

    for key in ("app/a", "vault/b"):
        old.kv_put(key, b"1")
    create(old, "/v1/acl/policy", {"Name": "some", "Rules": 'key_prefix "vault/" { policy = "deny" }'})
    some = create(old, "/v1/acl/token", {"Policies": [{"Name": "some"}]})["SecretID"]
    code, output = migrate("from", "-check", token=some)
    assert code == 2 and "does not tell whether there are any" in output
    assert migrate("from", "-once")[0] == 0 and new.kv_get("vault/b") == b"1"

    # The first snapshot replaces the target's own token, and the same command still works.
    create(old, "/v1/connect/intentions", {"SourceName": "web", "DestinationName": "db", "Action": "deny"}, "POST")
    own = create(new, "/v1/acl/token", {"Policies": [{"Name": "global-management"}]})["SecretID"]
    for _ in range(2):
        code, output = migrate("from", "-snapshot", "-overwrite", own=own)
        assert code == 0 and output.count("legacy intentions converted") == old_consul.has_legacy_intentions, output

    new.kv_put("app/a", b"2")
    entry = add_entry_of_a_later_kind(new, old_consul)
    code, output = migrate("to", "-snapshot", "-overwrite")
    assert code == 1 and f"cannot restore config entries of the kind {entry.partition('/')[0]}" in output
    assert old.kv_get("app/a") == b"1"
    assert new.request("DELETE", f"/v1/config/{entry}").status == 200
    code, output = migrate("to", "-snapshot", "-overwrite")
    assert code == 0 and old.kv_get("app/a") == b"2", output
    wait_for("the CA signs", lambda: old.request("GET", "/v1/agent/connect/ca/leaf/db").status == 200)


@pytest.mark.parametrize(
    ("flags", "said"),
    [([], "Not moved: 1 keys with a TTL"), (["-snapshot"], "keys with a TTL, so these stay behind: 1")],
    ids=["live", "by snapshot"],
)
def test_a_move_to_consul_says_that_keys_with_a_ttl_stay_behind(
    start: Callable[..., AgentProcess], flags: list[str], said: str
) -> None:
    ours, theirs = start(real=False), start(real=True)
    with Client(ours.http_url, token=ours.token) as client:
        client.kv.put("permanent", "v")
        client.kv.put("temporary", "v", ttl_s=3600)
    sides = [f"-from={ours.http_url}", f"-token={ours.token}", f"-remote-token={ours.token}"]
    done = run_command("migrate", *sides, *(flags or ["-once"]), address=theirs.address)
    assert done.returncode == 0 and said in done.stdout, done
    assert (theirs.kv_get("permanent"), theirs.kv_get("temporary")) == (b"v", None)
