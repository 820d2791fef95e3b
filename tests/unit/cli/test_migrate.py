"""``pyconsul migrate``: what it copies, by random histories, and whole ways between servers in memory."""

import asyncio
import contextlib
import io
import re
import threading
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as some

from pyconsul.client import txn
from pyconsul.client.blocking import Client
from pyconsul.client.client import settings_of
from pyconsul.client.http.client import Client as HttpClient
from pyconsul.testing.config import agent_config
from pyconsul.testing.local_backend import LocalBackend
from pyconsul.testing.memory_server import TestServer, server
from pyconsul_cli.commands import snapshot
from pyconsul_cli.migration import by_snapshot
from pyconsul_cli.migration.cluster_client import ClusterClient, Listing, marker_value
from pyconsul_cli.migration.diff import (  # fmt: skip
    BATCH_BYTES_MAX,
    STEPS_MAX,
    Changes,
    Pair,
    batches,
    difference,
    written_by_others,
)
from pyconsul_cli.migration.replicator import KeyReplicator
from pyconsul_cli.progress import ProgressLine
from tests.kit.memory_thread import running_local_server
from tests.support.paths import ROOT
from tests.support.procedure import code_in, section
from tests.unit.cli.canned_agent import Run

pytestmark = pytest.mark.storage

KEYS = some.sampled_from(["a", "a/b", "b", "c/", "ü"])
VALUES = some.sampled_from([b"", b"1", b"2", b"x" * BATCH_BYTES_MAX, b"y" * (BATCH_BYTES_MAX // 3)])
TREES = some.dictionaries(KEYS, some.tuples(VALUES, some.integers(0, 1)))


def tree(content: dict[str, tuple[bytes, int]], index: int) -> dict[str, Pair]:
    return {key: Pair(key, value, flags, "", index) for key, (value, flags) in content.items()}


def apply(changes: Changes, target: dict[str, Pair], index: int) -> None:
    for pair in changes.written:
        target[pair.key] = Pair(pair.key, pair.value, pair.flags, "", index)
    for key in changes.deleted:
        del target[key]


@given(some.lists(some.tuples(TREES, some.integers(0, 5)), min_size=1), TREES)
def test_interrupted_migration_converges_and_does_not_take_its_own_writes_for_conflicts(
    history: list[tuple[dict[str, tuple[bytes, int]], int]], own: dict[str, tuple[bytes, int]]
) -> None:
    """Each time, the source has changed, and after some transactions the copying is cut off."""
    target, mark, index = tree(own, 1), 0, 1
    for number, (content, sent) in enumerate([*history, (history[-1][0], 1000)]):
        source = tree(content, 7)
        changes = difference(source, target)
        others = written_by_others(changes, target, mark)
        if number == 0:  # these must be agreed to
            assert others == sorted(key for key in own if key not in content or content[key] != own[key])
        else:
            assert not (mark and others)
        for batch in list(batches(changes))[:sent]:
            index += 1
            apply(batch, target, index)
            mark = index
        if not mark:
            break
    else:
        assert not difference(source, target)


@given(some.lists(some.tuples(some.text(max_size=9), VALUES), max_size=300), some.lists(some.text(), max_size=200))
def test_changes_are_split_into_bounded_transactions_without_loss(
    written: list[tuple[str, bytes]], deleted: list[str]
) -> None:
    changes = Changes([Pair(key, value) for key, value in written], deleted)
    parts = list(batches(changes))
    assert [pair for part in parts for pair in part.written] == changes.written
    assert [key for part in parts for key in part.deleted] == deleted
    for part in parts:
        assert 0 < len(part) < STEPS_MAX
        assert len(part) == 1 or sum(pair.size for pair in part.written) <= BATCH_BYTES_MAX


@pytest.fixture
def two() -> Iterator[tuple[TestServer, TestServer]]:
    with server() as old, server() as new:
        yield old, new


def test_migrate_copies_keys_with_their_flags_in_either_direction(two: tuple[TestServer, TestServer], run: Run) -> None:
    old, new = two
    large = bytes(range(256)) * 1800
    old.client.transaction([txn.put("a", b"1", 7), txn.put("a/ü ?#%", b"", 7), txn.put("b//c", b"\x00\xff", 7)])
    old.client.kv.put("large", large, flags=7)
    code, out, err = run("migrate", f"-http-addr={new.url}", f"-from={old.url}", "-once")
    assert (code, err) == (0, "")
    assert f"Source: {old.url}, 4 keys\nTarget: {new.url}, 0 keys\n" in out and "Both sides have the same 4 keys" in out
    assert [entry[:2] for entry in new.client.kv.list()] == [entry[:2] for entry in old.client.kv.list()]
    assert {entry.flags for entry in new.client.kv.list()} == {7}

    # On the way back, the old side has keys that are out of date or were deleted: they are named first.
    new.client.kv["a"] = b"2"
    new.client.transaction([txn.delete("b//c")])
    back = ("migrate", f"-http-addr={new.url}", f"-to={old.url}", "-once")
    code, out, err = run(*back, stdin=b"n\n")
    assert code == 1 and "1 would be overwritten, 1 deleted:\n  a\n  b//c\n" in out
    assert old.client.kv["a"] == b"1"
    assert run(*back, "-overwrite")[0] == 0
    assert old.client.kv["a"] == b"2" and old.client.kv.keys() == ["a", "a/ü ?#%", "large"]


def test_large_values_are_migrated_even_if_no_url_can_express_their_keys(
    two: tuple[TestServer, TestServer], run: Run
) -> None:
    """Agents take ``a//b`` in a path for ``a/b``, and refuse what cannot be printed."""
    old, new = two
    keys = ["/a", "a", "a/../b", "a//b", "a/b", "b", "tab\t"]
    for number, key in enumerate(keys):
        old.client.transaction([txn.put(key, bytes([number]) * BATCH_BYTES_MAX)])
    assert run("migrate", f"-http-addr={new.url}", f"-from={old.url}", "-once")[0] == 0
    assert [(entry.key, entry.value[0]) for entry in new.client.kv.list()] == [(k, n) for n, k in enumerate(keys)]


def test_migrate_refuses_a_token_without_access_to_all_keys_and_sessions(run: Run) -> None:
    """A list without what a token may not read looks like a list of everything."""
    some, all_keys = 'key_prefix "a/" { policy = "write" }', 'key_prefix "" { policy = "write" }'
    settings = agent_config(acl={"enabled": True, "default_policy": "deny"})
    with server() as new, running_local_server(settings, lambda: LocalBackend(management_secret="m")) as address:
        with Client(address, "m") as manager:
            manager.kv["b/1"] = "1"
            manager.acl.put_policy("some", some)
            manager.acl.put_policy("keys", all_keys)
            tokens = {name: manager.acl.create_token(name).secret for name in ("some", "keys")}

        def migrate(*words: str) -> tuple[int, str]:
            code, _, err = run("migrate", f"-http-addr={new.url}", "-once", *words)
            return code, err.removeprefix(f"Error migrating: the token for http://{address} ")

        for way in ("from", "to"):
            to = way == "to"
            needed = 'key_prefix "" { policy = "%s" }' % ("write" if to else "read")
            sessions = 'session_prefix "" { policy = "read" }'
            where = f"-{way}=http://{address}"
            assert migrate(where) == (1, f"lacks rights: {needed} {sessions}\n")
            assert migrate(where, f"-remote-token={tokens['some']}") == (1, f"lacks rights: {needed} {sessions}\n")
            assert migrate(where, f"-remote-token={tokens['keys']}") == (1, f"lacks rights: {sessions}\n")
            assert migrate(where, "-remote-token=m", "-overwrite") == (0, "")


async def test_migration_write_is_retried_when_the_target_loses_its_leader(two: tuple[TestServer, TestServer]) -> None:
    _, new = two
    side = ClusterClient(settings_of(new.url, ""), "")
    new.fail_next(2, 500, "rpc error making call: EOF")
    await side.write(Changes([Pair("a", b"1"), Pair("b", b"1")], ["c"]), "http://old")
    await side.close()
    assert new.client.kv["a"] == b"1"


def test_interrupted_copy_resumes_without_confirmation_unless_the_target_was_modified(
    two: tuple[TestServer, TestServer], run: Run
) -> None:
    old, new = two
    for number in range(200):
        old.client.kv.put(f"{number}", b"1")
    words = ("migrate", f"-http-addr={new.url}", f"-from={old.url}", "-once")
    new.client.kv["0"] = b"own"
    assert run(*words, "-overwrite")[0] == 0
    # As after an interruption: some are copied, the mark is there, and the source goes on.
    del old.client.kv["7"]
    old.client.kv["8"] = b"2"
    new.client.kv[".pyconsul-migration"] = marker_value(old.url)
    assert run(*words)[0] == 0
    assert new.client.kv["8"] == b"2" and "7" not in new.client.kv and len(new.client.kv.keys()) == 199
    # Somebody has used the new side since.
    new.client.kv[".pyconsul-migration"] = marker_value(old.url)
    new.client.kv["8"] = b"3"
    assert run(*words, stdin=b"n\n")[0] == 1
    assert new.client.kv["8"] == b"3"


def test_emptied_source_does_not_delete_target_keys_without_confirmation(
    two: tuple[TestServer, TestServer], run: Run
) -> None:
    old, new = two
    new.client.kv["a"] = b"1"
    new.client.kv[".pyconsul-migration"] = marker_value(old.url)
    code, out, _ = run("migrate", f"-http-addr={new.url}", f"-from={old.url}", "-once", stdin=b"n\n")
    assert code == 1 and "0 would be overwritten, 1 deleted" in out and new.client.kv["a"] == b"1"


def test_keys_held_by_sessions_with_delete_behavior_are_migrated_only_by_snapshot(
    two: tuple[TestServer, TestServer], run: Run
) -> None:
    old, new = two
    with old.client.session(delete=True) as ends, old.client.session() as stays:
        for key, holder in (("host", ends), ("lock", stays)):
            assert old.client.request("PUT", f"/v1/kv/{key}", [("acquire", holder.id)], b"x").body == b"true"
        code, out, _ = run("migrate", f"-http-addr={new.url}", f"-from={old.url}", "-once")
        assert code == 0 and "Not moved: 2 sessions, and the locks on 2 keys. 1 of these" in out
        assert new.client.kv.keys() == ["lock"]
        code, out, err = run("migrate", f"-http-addr={new.url}", f"-from={old.url}", "-snapshot", "-overwrite")
        assert (code, err) == (0, "") and "Moved 1 keys, 2 locks and 2 sessions" in out
        entry = new.client.kv.entry("host")
        assert entry is not None and entry.session == ends.id


def test_snapshot_migration_names_sessions_as_the_difference_if_the_keys_are_equal(
    two: tuple[TestServer, TestServer], run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = two
    transfer = by_snapshot._transfer

    def transfer_and_create_session(*arguments: Any) -> None:
        transfer(*arguments)
        old.client.request("PUT", "/v1/session/create")

    monkeypatch.setattr(by_snapshot, "_transfer", transfer_and_create_session)
    code, out, _ = run("migrate", f"-http-addr={new.url}", f"-from={old.url}", "-snapshot", "-overwrite")
    assert code == 1 and "0 keys differ, but the sessions or locks do: somebody writes" in out


def test_snapshot_migration_needs_confirmation_to_replace_services_or_tokens(run: Run) -> None:
    settings = agent_config(acl={"enabled": True, "default_policy": "deny"})
    with (
        running_local_server(settings, lambda: LocalBackend(management_secret="m")) as old,
        running_local_server(settings, lambda: LocalBackend(management_secret="m")) as new,
        Client(new, "m") as manager,
    ):
        own = manager.acl.create_token("global-management").secret
        words = ("migrate", f"-http-addr={new}", f"-from=http://{old}", "-snapshot", "-remote-token=m")
        code, out, _ = run(*words, "-token=m", stdin=b"n\n")
        assert code == 1 and "is replaced, with its 1 tokens." in out
        manager.request(
            "PUT", "/v1/catalog/register", body=b'{"Node": "n", "Address": "a", "Service": {"Service": "db"}}'
        )
        code, out, _ = run(*words, f"-token={own}", stdin=b"n\n")
        assert code == 1 and "is replaced, with its 1 services." in out
        manager.request("PUT", "/v1/catalog/deregister", body=b'{"Node": "n"}')
        assert run(*words, f"-token={own}", stdin=b"n\n")[0] == 0


def examples() -> Iterator[tuple[str, str]]:
    """The page's commands that need no real Consul, each with the output that it shows."""
    page = (ROOT / "docs/operate/replace-consul.md").read_text()
    for heading in ("Only the keys", "Copy the keys back", "A snapshot"):
        [code] = [each for each in code_in(section(page, heading)) if each.output]
        yield code.text.removeprefix("pyconsul "), code.output


def without_times(text: str) -> str:
    return re.sub(r"\d+\.\d s", "… s", text)


def test_the_examples_of_the_migration_guide_work(two: tuple[TestServer, TestServer], run: Run) -> None:
    old, new = two
    for key in ("app/limit", "app/old", "app/url"):
        old.client.kv[key] = b"1"
    for command, expected in examples():
        words = command.replace("http://old1:8500", old.url).split()
        code, out, err = run(
            *words, stdin=b"y\n\n" if "[y/N]" in expected else b"\n", environ={"CONSUL_HTTP_ADDR": new.url}
        )
        assert (code, err) == (0, "")
        note, _, out = out.partition("\n\n")
        assert "stay readable" in note
        shown = out.replace(old.url, "http://old1:8500").replace(new.url, "http://127.0.0.1:8500")
        assert without_times(shown.replace("[y/N] ", "[y/N] y\n")).startswith(without_times(expected))
        # What happens between the steps of the page.
        new.client.kv["app/limit"] = b"2"
        del new.client.kv["app/old"]
    assert old.client.kv["app/limit"] == b"2" and old.client.kv.keys() == ["app/limit", "app/url"]


def test_an_impossible_migration_is_refused_with_a_reason(two: tuple[TestServer, TestServer], run: Run) -> None:
    old, new = two
    assert run("migrate", f"-http-addr={new.url}", f"-from={new.url}")[2].startswith("Source and target are the same")
    assert run("migrate")[2].startswith("Exactly one of -from and -to")
    assert "cannot be used with -prefix" in run("migrate", f"-from={old.url}", "-snapshot", "-prefix=a")[2]
    assert run("migrate", f"-from={old.url}", "-remote-client-cert=a")[2] == (
        f"Error in the settings for {old.url}: both client cert and client key must be provided\n"
    )
    old.client.kv["a"] = b"1"
    new.fail_next(100, 403, "Permission denied")
    assert run("migrate", f"-http-addr={new.url}", f"-from={old.url}", "-once")[2] == (
        "Error migrating: Unexpected response code: 403 (Permission denied)\n"
    )


@pytest.mark.virtual_time
async def test_cancelled_replication_ends_even_if_a_read_swallows_one_cancellation() -> None:
    waiting = asyncio.Event()

    async def read(after: int) -> Listing:
        waiting.set()
        with contextlib.suppress(asyncio.CancelledError):  # as a request does whose timeout ends in the same moment
            await asyncio.Event().wait()
        await asyncio.Event().wait()
        raise AssertionError("nothing ends this")

    side: Any = SimpleNamespace(read=read)
    following = asyncio.ensure_future(KeyReplicator(side, side, ProgressLine(io.BytesIO())).follow(1, asyncio.Event()))
    await waiting.wait()
    following.cancel()
    await asyncio.wait((following,), timeout=60)
    assert following.cancelled()


async def test_snapshot_migration_cancelled_before_the_restore_leaves_the_target_unchanged(
    two: tuple[TestServer, TestServer], monkeypatch: pytest.MonkeyPatch
) -> None:
    old, new = two
    old.client.kv["a"], new.client.kv["a"] = b"old", b"new"
    downloaded, interrupted, ended = asyncio.Event(), threading.Event(), threading.Event()
    loop, download, transfer = asyncio.get_running_loop(), snapshot.download, by_snapshot._transfer

    def waiting_download(*arguments: Any) -> None:
        download(*arguments)
        loop.call_soon_threadsafe(downloaded.set)
        interrupted.wait(60)

    def whole_transfer(*arguments: Any) -> None:
        try:
            transfer(*arguments)
        finally:
            ended.set()

    monkeypatch.setattr(by_snapshot, "download", waiting_download)
    monkeypatch.setattr(by_snapshot, "_transfer", whole_transfer)
    context: Any = SimpleNamespace(io=SimpleNamespace(stderr=io.BytesIO()))
    clients = [HttpClient(settings_of(each.url, "")) for each in two]
    moving = asyncio.create_task(by_snapshot._transfer_in_thread(context, *clients))
    await downloaded.wait()
    moving.cancel()
    with contextlib.suppress(asyncio.CancelledError):
        await moving
    interrupted.set()
    assert await asyncio.to_thread(ended.wait, 60)
    assert new.client.kv["a"] == b"new"
