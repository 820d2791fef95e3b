"""Which stored statuses an agent keeps at its start, and when its checks run first."""

import asyncio
import logging
from collections import defaultdict

import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.formats import FORMAT
from pyconsul.local import check_runner, last_run
from pyconsul.local.check_runner import EARLY_RUNS_MAX
from pyconsul.local.cluster import DirectCatalog
from pyconsul.local.definitions import CheckDefinition
from pyconsul.local.last_run import BRIEF_SECONDS, LastRun
from pyconsul.local.persistence import LocalFiles
from pyconsul.local.services import EARLY_RESULTS_SECONDS, LocalServices
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from pyconsul.state.fsm.commands import Register
from pyconsul.system.clock import SystemClock
from pyconsul.testing.lone_server import LoneMember
from tests.kit.virtual_time import elapsed
from tests.releases import layouts
from tests.support.seeds import seeded_random
from tests.unit.local.harness import NODE, Replicated, full_disk, service, state, ttl

pytestmark = pytest.mark.virtual_time

INTERVAL = 200
WAYS_DOWN = ("leave", "reboot")


class LateRandom:
    """Regular runs begin at the end of their interval."""

    random = seeded_random(1).random

    def uniform(self, low, high):
        return high


def probed(check_id="c", **more):
    return CheckDefinition(check_id=check_id, service_id="web", tcp="a:1", interval_ns=INTERVAL * SECOND, **more)


class Host:
    """``result``: what each check finds, after ``probe_seconds``. ``runs``: when each has begun."""

    def __init__(self, folder):
        self.folder, self.catalog, self.boots = folder, Replicated(), 1
        self.result, self.probe_seconds, self.runs = PASSING, 0.01, defaultdict(list)

    async def probe(self, definition, timeout_seconds):
        self.runs[definition.check_id].append(elapsed())
        await asyncio.sleep(self.probe_seconds)
        return self.result, "found"

    async def start(self, had_left=False, configured=()):
        self.runs.clear()
        self.catalog.written.clear()
        clock = SystemClock()
        self.agent = LocalServices(
            state(), DirectCatalog(self.catalog), LoneMember(), lambda: NODE, clock, LateRandom(),
            logging.getLogger("agent"), LocalFiles(self.folder), True, last_run=LastRun(self.folder, clock),
        )  # fmt: skip
        await self.agent.load(had_left)
        await self.agent.configure(configured, ())
        self.agent.start()

    async def with_healthy(self, *checks):
        await self.start()
        await self.agent.register_service(service(), checks)
        await asyncio.sleep(INTERVAL + 1)

    async def restart(self, way, configured=()):
        await self.agent.stop()
        self.boots += way == "reboot"
        await asyncio.sleep(BRIEF_SECONDS + 1 if way == "long stop" else BRIEF_SECONDS / 2)
        await self.start(way == "leave", configured)

    def status(self, check_id="c"):
        return self.agent.state.checks[check_id].record.status

    def announced(self):
        return [check.status for each in self.catalog.written if isinstance(each, Register) for check in each.checks]


@pytest.fixture
async def host(tmp_path, monkeypatch):
    made = Host(tmp_path)
    monkeypatch.setattr(check_runner, "run_tcp", lambda *arguments, tls: made.probe(*arguments))
    monkeypatch.setattr(last_run, "boot_id", lambda: f"boot {made.boots}")
    yield made
    await made.agent.stop()


@pytest.mark.parametrize("stored", [PASSING, WARNING])
@pytest.mark.parametrize("way", WAYS_DOWN)
async def test_check_starts_critical_despite_its_persisted_status_after_a_leave_or_reboot(host, way, stored):
    host.result = stored
    await host.with_healthy(probed(failures_before_critical=3))
    host.result, host.probe_seconds = CRITICAL, 10.0
    await host.restart(way)
    assert host.status() == CRITICAL
    await asyncio.sleep(EARLY_RESULTS_SECONDS + 0.1)
    assert host.catalog.statuses() == {"c": CRITICAL}
    await host.restart("quick stop")
    assert host.status() == CRITICAL


@pytest.mark.parametrize("way", WAYS_DOWN)
async def test_healthy_service_is_never_critical_in_the_catalog_after_a_leave_or_reboot(host, way):
    await host.with_healthy(probed(success_before_passing=3), probed("d"))
    await host.restart(way)
    await asyncio.sleep(0.1)
    assert host.status() == PASSING
    await asyncio.sleep(2 * EARLY_RESULTS_SECONDS)
    assert CRITICAL not in host.announced()


async def test_after_a_reboot_a_ttl_check_keeps_only_an_unexpired_update(host):
    checks = [ttl(name, seconds, status=PASSING) for name, seconds in (("fresh", 1e4), ("old", 1), ("never", 1e4))]
    await host.with_healthy(*checks)
    for name in ("fresh", "old"):
        await host.agent.update_ttl(name, PASSING, "")
    await asyncio.sleep(0.9)
    await host.restart("reboot")
    await asyncio.sleep(0.1)
    assert host.catalog.statuses() == {"fresh": PASSING, "old": CRITICAL, "never": CRITICAL}


async def test_a_service_that_restarts_together_with_its_agent_keeps_its_status(host):
    await host.with_healthy(probed())
    host.result = CRITICAL
    await host.restart("quick stop")
    await asyncio.sleep(INTERVAL / 2)
    assert (host.status(), host.announced()) == (PASSING, [])


async def test_after_a_long_stop_a_check_keeps_its_status_until_its_startup_probe_ends(host):
    await host.with_healthy(probed(failures_before_critical=3))
    host.result, host.probe_seconds = CRITICAL, 5.0
    await host.restart("long stop")
    await asyncio.sleep(4.9)
    assert (host.status(), host.announced()) == (PASSING, [])
    await asyncio.sleep(0.2)
    assert host.announced() == [CRITICAL]


async def test_restored_passing_status_lasts_until_failures_before_critical_is_reached(host):
    await host.with_healthy(probed(failures_before_critical=3))
    host.result = CRITICAL
    await host.restart("quick stop")
    while host.status() == PASSING:
        await asyncio.sleep(1)
    assert len(host.runs["c"]) == 3


async def test_failed_startup_probe_neither_deregisters_a_service_nor_delays_its_recovery(host):
    await host.with_healthy(probed(success_before_passing=3, deregister_after_ns=60 * SECOND))
    host.result = CRITICAL
    await host.restart("reboot")
    await asyncio.sleep(5)
    assert host.agent.state.checks["c"].record.output == "found"
    host.result = PASSING
    await asyncio.sleep(INTERVAL)
    assert host.catalog.statuses() == {"c": PASSING}


@pytest.mark.parametrize("way", [*WAYS_DOWN, "long stop"])
async def test_a_status_from_a_configuration_file_lasts_until_the_first_regular_run(host, way):
    configured = [(service(), [probed(status=PASSING)])]
    await host.start(configured=configured)
    await asyncio.sleep(INTERVAL + 1)
    host.result = CRITICAL
    await host.restart(way, configured)
    await asyncio.sleep(INTERVAL - 1)
    assert host.catalog.statuses() == {"c": PASSING}
    await asyncio.sleep(2)
    assert host.catalog.statuses() == {"c": CRITICAL}


async def test_startup_probes_run_with_limited_concurrency(host):
    await host.start(configured=[(service(), [probed(f"c{n}") for n in range(1000)])])
    await asyncio.sleep(2)
    times = sorted(runs[0] for runs in host.runs.values())
    assert min(b - a for a, b in zip(times, times[EARLY_RUNS_MAX:], strict=False)) > host.probe_seconds / 2
    assert list(host.catalog.statuses().values()) == [PASSING] * 1000


async def test_hanging_checks_delay_other_startup_probes_only_briefly(host):
    host.probe_seconds = 30.0
    await host.start(configured=[(service(), [probed(f"c{n}") for n in range(100)])])
    await asyncio.sleep(5)
    assert len(host.runs) == 100


@pytest.mark.parametrize("content", [None, "", '{"boot_id": 1}'])
async def test_missing_last_run_file_means_a_quick_restart_and_a_damaged_file_a_long_stop(host, content, caplog):
    await host.with_healthy(probed())
    await host.agent.stop()
    path = host.folder / last_run.NAME
    path.unlink() if content is None else path.write_text(content)
    host.result = CRITICAL
    await host.start()
    assert host.status() == PASSING
    await asyncio.sleep(INTERVAL / 2)
    assert host.status() == (PASSING if content is None else CRITICAL)
    assert ("failed to read how the last run has ended" in caplog.messages) == (content is not None)


async def test_on_a_full_disk_check_status_is_still_kept_by_a_quick_restart_and_reset_by_a_reboot(host):
    await host.with_healthy(probed())
    with full_disk():
        await asyncio.sleep(2 * BRIEF_SECONDS)
        await host.restart("quick stop")
        await asyncio.sleep(1)
        assert host.status() == PASSING
        await host.restart("reboot")
        assert host.status() == CRITICAL


@pytest.mark.parametrize(("way", "status"), [("quick stop", PASSING), ("reboot", CRITICAL)])
async def test_last_run_record_of_an_older_version_is_read_and_then_deleted(host, way, status):
    await host.with_healthy(probed())
    await host.agent.stop()
    old, new = host.folder / "last-run.json", host.folder / "serf/last-run.json"
    new.rename(old)
    host.boots += way == "reboot"
    await host.start()
    assert host.status() == status
    await asyncio.sleep(1)
    assert new.exists() and not old.exists()


async def test_last_run_record_that_an_older_version_wrote_after_a_rollback_wins_over_the_stale_new_one(host):
    await host.with_healthy(probed())
    await host.agent.stop()
    new = host.folder / last_run.NAME
    new.rename(host.folder / "last-run.json")
    new.write_text('{"boot_id":"a boot before the rollback","alive_at":1}')
    await host.start()
    assert host.status() == PASSING


async def test_last_run_record_of_an_older_version_stays_until_the_new_one_is_written(host):
    old = host.folder / "last-run.json"
    await host.with_healthy(probed())
    await host.agent.stop()
    (host.folder / last_run.NAME).rename(old)
    with full_disk():
        await host.start()
        await asyncio.sleep(BRIEF_SECONDS)
        assert old.exists()
    await asyncio.sleep(BRIEF_SECONDS)
    assert not old.exists()


async def test_configuration_file_that_is_named_like_the_last_run_record_is_not_deleted(host):
    own = host.folder / "last-run.json"
    own.write_text('{"node_name": "a"}')
    await host.with_healthy(probed())
    assert own.read_text() == '{"node_name": "a"}'


def test_the_record_of_the_last_run_keeps_its_released_layout():
    layouts.check_json("last-run", {"last-run.json": last_run._Record}, FORMAT)
