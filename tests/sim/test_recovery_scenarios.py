"""Whole agents after a recovery with ``peers.json``: no cluster gives way to another, and both raise the alarm."""

import asyncio
import copy

import pytest

from pyconsul.server.lifecycle.outsider_probe import CLAIMED, UNFINISHED
from tests.sim.agents.http import request
from tests.sim.agents.operations.cluster import OperatorSimulation
from tests.sim.agents.operations.hosts import BOOTSTRAP, Host
from tests.sim.agents.operations.operator import SERVER_PORT
from tests.sim.agents.operations.steps import NAMES_RECOVERY

pytestmark = [pytest.mark.slow, pytest.mark.consensus]

LONG_SECONDS = 90.0
"""Longer than gossip needs to reconnect, and than a full reconciliation."""


def play(scenario, founding="expect-3", **settings) -> None:
    """Runs ``scenario(cluster)`` once the operator has founded a cluster with a client agent."""
    cluster = OperatorSimulation(0, [founding])
    vars(cluster.setting).update({"multiplier": 2, "cleans_up": False, "min_quorum": 0, **settings})
    found = cluster.operator.run

    async def run(plan) -> None:
        await found(plan)
        cluster.operator.outages += 1
        await scenario(cluster)

    cluster.operator.run = run
    cluster.run()


async def recover_alone(cluster, host) -> None:
    await host.stop()
    host.write_peers([host])
    host.start()
    assert await cluster.operator.until(lambda: host.leads)


async def split(cluster) -> tuple[Host, list[Host]]:
    """Cuts one server off from all other agents, and recovers it. Returns it, and the majority, which has a leader."""
    survivor, *lost = cluster.servers
    cluster.cut_off([survivor])
    await recover_alone(cluster, survivor)
    assert await cluster.operator.until(lambda: any(each.leads for each in lost))
    return survivor, lost


def copy_of(original: Host, has_same_name: bool = False) -> Host:
    """Another host with a copy of this server's disk, and with its join addresses."""
    clone = Host(original.cluster, f"copy-of-{original.name}")
    clone.node_id, clone.log, clone.retry_join = original.node_id, original.log, original.retry_join
    clone.node_name = original.node_name if has_same_name else clone.name
    clone.files = copy.deepcopy(original.files, {id(original): clone})
    clone.files.kill()
    return clone


async def assert_all_serve(hosts) -> None:
    for each in hosts:
        assert (await request(each, "PUT", "/v1/kv/still", b"1")).status == 200, each.name


async def warnings(host) -> str:
    """What ``doctor`` reads."""
    return (await request(host, "GET", "/v1/operator/raft/configuration")).headers.get("x-pyconsul-warnings", "")


async def assert_both_raise_the_alarm(recovered, old) -> None:
    """Both clusters keep their own servers and serve, and their leaders tell the log and ``doctor``."""
    await asyncio.sleep(LONG_SECONDS)
    await assert_all_serve([*recovered, *old])
    assert not {each.log for each in old} & {each.log for each in recovered}
    for side in (recovered, old):
        (leader,) = (each for each in side if each.leads)
        assert leader.says(NAMES_RECOVERY) and NAMES_RECOVERY in await warnings(leader), leader.name


@pytest.mark.parametrize("founding", [pytest.param("expect-3", marks=pytest.mark.gate), "expect-5"])
def test_both_clusters_raise_the_alarm_when_a_lost_majority_returns_and_the_client_agent_follows_the_kept_one(founding):
    async def scenario(cluster) -> None:
        survivor, lost = await split(cluster)
        (client,) = cluster.clients
        await asyncio.sleep(LONG_SECONDS)
        await request(survivor, "PUT", "/v1/kv/whose", b"recovered")
        await request(client, "PUT", "/v1/agent/service/register", b'{"Name": "meanwhile"}')
        cluster.cut_off([])
        await assert_both_raise_the_alarm([survivor], lost)
        for each in lost:
            each.kill()

        async def has_moved() -> bool:
            return b"meanwhile" in (await request(survivor, "GET", "/v1/health/service/meanwhile?passing")).body

        assert await cluster.operator.until(has_moved)
        assert (await request(client, "GET", "/v1/kv/whose?raw")).body == b"recovered"
        await asyncio.sleep(15.0)
        assert not await warnings(survivor) and not survivor.says(CLAIMED)

    play(scenario, founding)


@pytest.mark.gate
def test_restarting_the_server_of_an_abandoned_recovery_raises_the_alarm_and_stops_no_other_server():
    async def scenario(cluster) -> None:
        abandoned, *healthy = cluster.servers
        for each in healthy:
            each.kill(power=True)
        await recover_alone(cluster, abandoned)
        await abandoned.stop()
        for each in healthy:
            each.start()
        assert await cluster.operator.until(lambda: any(each.leads for each in healthy))
        assert (await request(healthy[0], "PUT", "/v1/kv/since", b"kept")).status == 200
        abandoned.start()
        await assert_both_raise_the_alarm([abandoned], healthy)
        for each in healthy:
            assert (await request(each, "GET", "/v1/kv/since?raw&consistent")).body == b"kept"

    play(scenario)


@pytest.mark.gate
@pytest.mark.parametrize(("age_seconds", "is_used"), [(3590, True), (3610, False), (-3590, True), (-3610, False)])
def test_peers_json_is_used_only_within_an_hour_of_its_date_even_if_no_other_server_answers(age_seconds, is_used):
    async def scenario(cluster) -> None:
        first, *others = cluster.servers
        for each in cluster.servers:
            each.kill(power=True)
        first.write_peers([first], age_seconds)
        first.start()
        assert await cluster.operator.until(lambda: first.leads or not first.runs)
        assert (first.leads, first.refused_recoveries) == (is_used, not is_used)
        if not is_used:
            for each in (first, *others):
                each.start()
            await asyncio.sleep(LONG_SECONDS)
            await assert_all_serve(cluster.servers)
            assert len(first.core.voters) == 3 and len(cluster.history.logs) == 1

    play(scenario)


@pytest.mark.gate
def test_an_old_majority_that_is_reachable_before_the_recovered_cluster_has_a_leader_still_gets_the_alarm() -> None:
    """The waiting survivor answered the old leader with its new term, which closed the gap between the two."""

    async def scenario(cluster) -> None:
        first, second, *lost = cluster.servers
        for each in (first, second):
            await each.stop()
            each.write_peers([first, second])
        cluster.cut_off([first, second])
        first.start()
        assert await cluster.operator.until(lambda: first.agent)
        cluster.cut_off([second])
        await asyncio.sleep(20.0)
        cluster.cut_off(lost)
        second.start()
        assert await cluster.operator.until(lambda: second.agent)
        cluster.cut_off([])
        await assert_both_raise_the_alarm([first, second], lost)

    play(scenario, "expect-5")


@pytest.mark.parametrize(
    ("founding", "was_leader", "down_seconds"),
    [pytest.param("expect-3", True, 0.0, marks=pytest.mark.gate), ("expect-3", False, 8.0), ("expect-5", True, 60.0)],
)
def test_a_forgotten_peers_json_costs_one_failed_start_and_stops_no_other_server(
    founding: str, was_leader: bool, down_seconds: float
) -> None:
    async def scenario(cluster) -> None:
        forgetful, *others = sorted(cluster.servers, key=lambda each: each.leads != was_leader)
        forgetful.kill()
        forgetful.write_peers([forgetful])
        await asyncio.sleep(down_seconds)
        forgetful.start()
        assert await cluster.operator.until(lambda: forgetful.refused_recoveries)
        await assert_all_serve(others)
        forgetful.start()
        await asyncio.sleep(LONG_SECONDS)
        await assert_all_serve(cluster.servers)
        assert forgetful.refused_recoveries == 1 and len(forgetful.core.voters) == len(cluster.servers)

    play(scenario, founding)


@pytest.mark.gate
def test_survivors_that_are_restarted_one_by_one_with_the_same_peers_json_all_use_it() -> None:
    """The second already follows the first. If it refused the file, it would keep the lost servers as voters."""

    async def scenario(cluster) -> None:
        first, second, *lost = cluster.servers
        for each in lost:
            each.kill(power=True)
        for each in (first, second):
            await each.stop()
            each.write_peers([first, second])
            each.start()
            await asyncio.sleep(30.0)
        await assert_all_serve([first, second])
        assert not second.refused_recoveries and set(second.core.voters) == {first.node_id, second.node_id}

    play(scenario, "expect-5")


@pytest.mark.parametrize("has_longer_log", [False, True])
def test_a_survivor_whose_peers_json_had_expired_gets_the_new_voters_from_the_renewed_file(has_longer_log):
    """It may follow the other survivor at its next start, but only the file tells it who the voters are now."""

    async def scenario(cluster) -> None:
        first, *_, late = sorted(cluster.servers, key=lambda each: each.leads)
        if has_longer_log:
            first.kill()
            await assert_all_serve([late])
        for each in cluster.servers:
            each.kill(power=True)
        first.write_peers([first, late])
        late.write_peers([first, late], 4000.0)
        for each in (first, late):
            each.start()
        assert await cluster.operator.until(lambda: late.refused_recoveries and not late.runs)
        late.start()
        await asyncio.sleep(30.0)
        await late.stop()
        late.write_peers([first, late])
        late.start()
        await asyncio.sleep(30.0)
        await assert_all_serve([first, late])
        assert late.refused_recoveries == 1 and set(late.core.voters) == {first.node_id, late.node_id}

    play(scenario, "expect-5")


def test_a_forgotten_peers_json_is_refused_after_autopilot_has_removed_its_server() -> None:
    async def scenario(cluster) -> None:
        forgetful, *others = cluster.servers
        forgetful.kill()
        forgetful.write_peers([forgetful])
        assert await cluster.operator.until(lambda: all(len(each.core.voters) == 2 for each in others))
        forgetful.start()
        assert await cluster.operator.until(lambda: forgetful.refused_recoveries)

    play(scenario, cleans_up=True)


def test_a_forgotten_peers_json_is_refused_after_a_power_cut_although_the_others_have_no_leader_yet() -> None:
    async def scenario(cluster) -> None:
        forgetful, *others = cluster.servers
        for each in cluster.servers:
            each.kill(power=True)
        forgetful.write_peers([forgetful])
        cluster.network.blocked = {(others[0].name, others[1].name), (others[1].name, others[0].name)}
        for each in others:
            each.start()
        assert await cluster.operator.until(lambda: all(each.agent for each in others))
        forgetful.start()
        assert await cluster.operator.until(lambda: forgetful.refused_recoveries)

    play(scenario)


@pytest.mark.gate
def test_a_server_whose_recovery_was_abandoned_says_so_and_a_second_peers_json_stops_no_other_server() -> None:
    async def scenario(cluster) -> None:
        first, second, leader = sorted(cluster.servers, key=lambda each: each.leads)
        await first.stop()
        first.write_peers([first, second])
        cluster.cut_off([first])
        first.start()
        assert await cluster.operator.until(lambda: first.agent)
        cluster.cut_off([])
        assert await cluster.operator.until(lambda: first.says(UNFINISHED))
        assert "Abandon a recovery" in str(first.agent.operations.leaderless())
        await first.stop()
        first.write_peers([first])
        first.start()
        assert await cluster.operator.until(lambda: first.refused_recoveries)
        await assert_all_serve([second, leader])

    play(scenario)


def test_peers_json_recovery_of_a_non_voter_stops_no_server_and_is_logged_by_the_leaders_of_both_clusters() -> None:
    async def scenario(cluster) -> None:
        await asyncio.sleep(15.0)  # a new leader would promote it at once
        leader, new = next(each for each in cluster.servers if each.leads), Host(cluster, "s4")
        cluster.operator.start(new)
        assert await cluster.operator.until(lambda: new.applied)
        cluster.cut_off([new])
        await recover_alone(cluster, new)
        cluster.cut_off([])
        assert await cluster.operator.until(lambda: leader.says(NAMES_RECOVERY) and new.says(NAMES_RECOVERY))
        await assert_all_serve(cluster.servers)

    play(scenario, stabilization_seconds=10)


@pytest.mark.gate
def test_a_minority_server_that_was_left_out_of_peers_json_rejoins_the_recovered_cluster_as_a_voter() -> None:
    async def scenario(cluster) -> None:
        lone, dead, survivor = sorted(cluster.servers, key=lambda each: each.leads)
        dead.kill(power=True)
        cluster.cut_off([lone])
        await recover_alone(cluster, survivor)
        cluster.cut_off([])
        assert await cluster.operator.until(lambda: lone.node_id in survivor.core.voters)
        await assert_all_serve([lone])

    play(scenario)


def test_peers_json_recovery_of_a_server_removed_from_raft_stops_no_server_and_makes_all_servers_warn() -> None:
    async def scenario(cluster) -> None:
        removed, *others = cluster.servers
        removed.kill()
        assert await cluster.operator.until(lambda: all(len(each.core.voters) == 2 for each in others))
        cluster.cut_off([removed])
        await recover_alone(cluster, removed)
        cluster.cut_off([])
        await asyncio.sleep(LONG_SECONDS)
        await assert_all_serve(cluster.servers)
        for each in cluster.servers:
            assert each.says(f"{removed.name} {NAMES_RECOVERY}") and NAMES_RECOVERY in await warnings(each)
        removed.kill()
        await asyncio.sleep(15.0)
        assert not await warnings(others[0])

    play(scenario, cleans_up=True)


@pytest.mark.parametrize(("of_leader", "has_same_name"), [(True, False), (True, True), (False, False), (False, True)])
def test_peers_json_recovery_of_a_cloned_server_stops_no_server_even_after_the_original_has_died(
    of_leader, has_same_name
) -> None:
    async def scenario(cluster) -> None:
        original, *others = sorted(cluster.servers, key=lambda each: each.leads != of_leader)
        await recover_alone(cluster, copy_of(original, has_same_name))
        await asyncio.sleep(30.0)
        await assert_all_serve([original, *others])
        assert has_same_name or all(each.says(NAMES_RECOVERY) for each in others)
        original.kill(power=True)
        await asyncio.sleep(2 * LONG_SECONDS)
        await assert_all_serve(others)

    play(scenario)


def test_raft_does_not_adopt_the_address_of_a_dead_servers_leaderless_clone_that_was_started_with_peers_json() -> None:
    """With its address stored, the healthy cluster would count a server of another cluster as its voter."""

    async def scenario(cluster) -> None:
        original, follower, leader = sorted(cluster.servers, key=lambda each: each.leads)
        copies = [copy_of(original), copy_of(follower)]
        original.kill(power=True)
        copies[0].write_peers(copies)
        copies[0].retry_join = [leader.host]
        cluster.network.close_port(SERVER_PORT, {(copies[0].name, follower.name)})
        copies[0].start()
        await asyncio.sleep(LONG_SECONDS)
        assert leader.knows(copies[0])
        assert copies[0].address not in [each.address for each in leader.core.configuration.servers]

    play(scenario)


def test_a_voter_that_bootstraps_on_an_empty_disk_stops_no_server_and_is_not_logged_as_a_peers_json_recovery() -> None:
    async def scenario(cluster) -> None:
        wiped = cluster.servers[0]
        wiped.wipe(keeps_id=True)
        wiped.founding, wiped.retry_join = BOOTSTRAP, []
        wiped.start()
        await asyncio.sleep(LONG_SECONDS)
        await assert_all_serve(cluster.servers)
        assert wiped.says(CLAIMED) and not any(each.says(NAMES_RECOVERY) for each in cluster.servers)

    play(scenario)
