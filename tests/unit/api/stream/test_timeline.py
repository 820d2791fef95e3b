"""A reader of ``/v1/stream`` that names its timeline is reset by another cluster, and by nothing else."""

import pytest

from pyconsul.api.blocking import buffered
from pyconsul.api.stream import subscription
from pyconsul.codec.timeline import NO_TIMELINE
from pyconsul.formats import FORMAT_4, FORMAT_5
from pyconsul.state.archive.state_writer import write_state
from pyconsul.state.changes.timeline import RECOVERED
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.fsm.commands import KVSet, TimelineSet
from pyconsul.state.store import Store
from tests.kit.memory import MemoryAgent
from tests.support.feed_subscribers import FeedServer
from tests.unit.api.stream.reader import Reader, until
from tests.unit.rpc.forwarding.client_and_server import connected

pytestmark = pytest.mark.storage


def cluster(timeline: str, inherits_up_to: int = 0) -> FeedServer:
    """It has written a key at each index from 10 to 20."""
    server = FeedServer(None)
    server.consensus.store.timeline.set(timeline, inherits_up_to)
    server.consensus.machine.skip(9)
    for index in range(10, 21):
        server.apply(KVSet(b"a/%d" % index, b""))
    return server


@pytest.mark.parametrize(
    ("current", "inherits_up_to", "given", "index", "resets"),
    [
        ("one", 0, "one", 15, False),
        ("one", 0, "", 15, False),
        ("one", 0, "other", 15, True),
        ("one", 0, "other", 20, True),
        ("one", 0, "other", 99, True),
        ("one", 0, NO_TIMELINE, 15, True),
        ("one", 15, NO_TIMELINE, 15, False),
        ("one", 15, NO_TIMELINE, 16, True),
        ("one", 15, "other", 15, True),
        (NO_TIMELINE, 0, NO_TIMELINE, 15, False),
        (NO_TIMELINE, 0, "other", 15, True),
        (RECOVERED, 0, "one", 15, True),
        (RECOVERED, 0, NO_TIMELINE, 15, True),
        (RECOVERED, 0, RECOVERED, 15, True),
    ],
)
async def test_resuming_with_an_index_from_another_cluster_history_gives_a_reset_and_a_new_snapshot(
    current, inherits_up_to, given, index, resets
) -> None:
    reader = await Reader(f"kv=a/&index={index}&timeline={given}").connect(cluster(current, inherits_up_to).app)
    await until(lambda: reader.last_id == 20)
    await reader.disconnect()
    if resets:
        assert reader.seen[0] == ("reset", 0, {"Reason": subscription.OTHER_TIMELINE})
        assert reader.seen[-1] == ("end-of-snapshot", 20, {"Index": 20, "Timeline": current})
    else:
        assert reader.seen[0] == ("timeline", index, {"Index": index, "Timeline": current})
        assert reader.names[1:] == ["change"] * 5


async def test_setting_the_first_timeline_id_resets_neither_open_nor_resuming_streams() -> None:
    server = cluster(NO_TIMELINE)
    asking, released = [await Reader(query).connect(server.app) for query in ("kv=a/&timeline=", "kv=a/")]
    await until(lambda: asking.last_id == released.last_id == 20)
    server.apply(TimelineSet("first", inherits=True))
    server.apply(KVSet(b"a/after", b""))
    away = await Reader(f"kv=a/&index=20&timeline={NO_TIMELINE}").connect(server.app)
    for reader in (asking, released, away):
        await reader.got("change")
        await reader.disconnect()
    assert asking.seen[-2] == away.seen[0] == ("timeline", 20, {"Index": 20, "Timeline": "first"})
    assert released.names == ["snapshot", "end-of-snapshot", "change"]


async def test_a_new_timeline_after_recovery_inherits_no_earlier_indexes() -> None:
    server = cluster("one", 15)
    server.consensus.store.end_timeline()
    server.apply(TimelineSet("two", inherits=True))
    assert server.consensus.store.timeline.freeze() == [("two", 0)]


async def test_a_stream_through_a_client_agent_resumes_only_with_a_matching_timeline_id() -> None:
    async with connected() as pair:
        await pair.put("/v1/kv/a/1", b"")
        first = await Reader("kv=a/").connect(pair.app)
        position = (await first.got("end-of-snapshot")).data
        await first.disconnect()
        for timeline, name in ((position["Timeline"], "timeline"), ("other", "reset")):
            reader = await Reader(f"kv=a/&index={position['Index']}&timeline={timeline}").connect(pair.app)
            await reader.got(name)
            await reader.disconnect()


async def test_the_timeline_id_is_stored_in_raft_snapshots_but_not_in_backups() -> None:
    machine, follower = cluster("the-timeline", 15).consensus.machine, StateMachine(Store())
    follower.restore(machine.snapshot())
    assert follower.store.timeline.freeze() == [("the-timeline", 15)]
    assert b"the-timeline" not in b"".join(write_state(machine.store.freeze(), 20))


@pytest.mark.parametrize("number", [FORMAT_4, FORMAT_5])
async def test_each_restore_generates_a_new_timeline_id_if_the_data_format_supports_it(number: int) -> None:
    agent = MemoryAgent()
    consensus = agent.backend.consensus
    consensus.store.use_format(number)
    consensus.store.timeline.set("before" if number == FORMAT_5 else NO_TIMELINE)
    archive, seen = (await buffered(await agent.respond("GET", "/v1/snapshot"))).body, {consensus.store.timeline.id}
    for _ in range(2):
        assert (await agent.respond("PUT", "/v1/snapshot", archive)).status == 200
        seen.add(consensus.store.timeline.id)
    assert (consensus.store.format, len(seen)) == (number, 3 if number == FORMAT_5 else 1)
