"""The catalog is right again soon after the loss of a server, and busy servers are left alone."""

import asyncio
from collections.abc import AsyncIterator
from unittest import mock

import pytest

from pyconsul.errors import LeaderRateLimitError, LeadershipLostError, NoLeaderError, OverloadedError, RpcError
from pyconsul.local.services import LocalServices
from pyconsul.local.sync_plan import SyncPlan
from pyconsul.local.sync_schedule import DOUBT_SECONDS, STAGGER_SECONDS
from pyconsul.model.catalog import CRITICAL, PASSING
from pyconsul.server.peer_rpc.rpc_methods import error_of, failure_of, rpc_error
from tests.unit.local.harness import Replicated, local, passing, service, ttl

pytestmark = pytest.mark.virtual_time

NO_REPLY = rpc_error(RpcError("connection lost", sent=True))
NO_REPLY_TO_FOLLOWER = error_of(failure_of(NO_REPLY))


@pytest.fixture
def catalog() -> Replicated:
    return Replicated()


@pytest.fixture
async def here(catalog: Replicated) -> AsyncIterator[LocalServices]:
    made = local(catalog)
    made.start()
    await made.register_service(service(), [passing("c", "web")])
    await asyncio.sleep(1)
    yield made
    await made.stop()


@pytest.mark.parametrize("error", [NoLeaderError(), LeadershipLostError(), NO_REPLY, NO_REPLY_TO_FOLLOWER], ids=repr)
async def test_check_result_reaches_the_catalog_soon_after_a_server_outage_ends(
    here: LocalServices, catalog: Replicated, error: Exception
) -> None:
    with mock.patch.object(catalog, "write", side_effect=error):
        await here.update_ttl("c", CRITICAL, "")
        await asyncio.sleep(10)
    await asyncio.sleep(STAGGER_SECONDS)
    assert catalog.statuses() == {"c": CRITICAL}


async def test_a_sync_whose_caller_hangs_up_is_finished(here: LocalServices, catalog: Replicated) -> None:
    async def never_replies(command: object) -> None:
        await asyncio.Event().wait()

    with mock.patch.object(catalog, "write", never_replies):
        request = asyncio.ensure_future(here.update_ttl("c", CRITICAL, ""))
        await asyncio.sleep(1)
    request.cancel()
    await asyncio.sleep(1)
    assert catalog.statuses() == {"c": CRITICAL}


async def test_new_check_with_a_short_ttl_expires_on_time(here: LocalServices, catalog: Replicated) -> None:
    await here.register_check(ttl("short", 1, status=PASSING))
    await asyncio.sleep(1.1)
    assert catalog.statuses()["short"] == CRITICAL


@pytest.mark.parametrize("error", [LeaderRateLimitError(), OverloadedError("busy")], ids=repr)
async def test_sync_backs_off_when_servers_are_rate_limiting_or_overloaded(
    here: LocalServices, catalog: Replicated, error: Exception
) -> None:
    with mock.patch.object(catalog, "write", side_effect=error) as write:
        await here.update_ttl("c", CRITICAL, "")
        await asyncio.sleep(10)
    assert write.call_count <= 2


@pytest.mark.gate
@pytest.mark.parametrize("error", [NoLeaderError(), LeaderRateLimitError()], ids=repr)
async def test_large_sync_backlog_is_not_replanned_for_each_new_change(
    here: LocalServices, catalog: Replicated, error: Exception
) -> None:
    ids = [f"c{number}" for number in range(1000)]
    await here.configure([(service(id_), [passing(id_, id_)]) for id_ in ids], [])
    planned, make = [], SyncPlan.make

    async def counted(plan: SyncPlan) -> None:
        await make(plan)
        planned.append(len(plan.commands))

    with mock.patch.object(catalog, "write", side_effect=error), mock.patch.object(SyncPlan, "make", counted):
        for id_ in ids:
            await here.update_ttl(id_, CRITICAL, "")
            await asyncio.sleep(0.001)
    assert sum(planned) < 20 * len(ids)
    await asyncio.sleep(0.5)
    assert [catalog.statuses()[id_] for id_ in ids[::100]] == 10 * [CRITICAL]


@pytest.mark.parametrize("error", [NO_REPLY, NO_REPLY_TO_FOLLOWER], ids=repr)
async def test_timed_out_write_that_is_applied_after_a_newer_one_is_soon_corrected(
    here: LocalServices, catalog: Replicated, error: Exception
) -> None:
    await here.update_ttl("c", CRITICAL, "")
    with mock.patch.object(catalog, "write", side_effect=error) as write:
        await here.update_ttl("c", PASSING, "")
    await here.update_ttl("c", CRITICAL, "")
    await asyncio.sleep(DOUBT_SECONDS - 10)
    catalog.apply(*write.call_args.args)
    assert catalog.statuses() == {"c": PASSING}
    await asyncio.sleep(STAGGER_SECONDS)
    assert catalog.statuses() == {"c": CRITICAL}
    await asyncio.sleep(15)
    with mock.patch.object(catalog, "read") as read:
        await asyncio.sleep(30)
    read.assert_not_called()
