"""A follower that lags decides each write as one that has caught up would. Whole agents with ACLs, on virtual time."""

import asyncio
import json
from contextlib import contextmanager
from functools import partial

import pytest

from pyconsul.api.endpoint import Write
from pyconsul.api.forwarding import OPTIMISTIC
from pyconsul.errors import InvariantError, NotAppliedError, PyconsulError, RpcError
from pyconsul.net.rpc import UNKNOWN, RpcFailure
from pyconsul.rpc.forwarding import preconditions
from pyconsul.server.backend import ReadMode, result_of
from pyconsul.server.peer_rpc import rpc_methods
from pyconsul.server.requests import command_checks
from pyconsul.server.requests.optimistic_calls import ENTRIES_MAX
from pyconsul.state import locks
from pyconsul.state.fsm import commands
from pyconsul.system.time_slices import TimeSlices
from tests.kit.deployment import AGENT, ROOT, TOKEN, deployed
from tests.kit.virtual_time import until

pytestmark = [pytest.mark.virtual_time, pytest.mark.access_control]

LAG_SECONDS = 0.1
"""Too short for the follower to find that it is behind."""
RULES = 'key_prefix "app/" { policy = "write" } service "web" { policy = "write" } session "n3" { policy = "write" }'
OTHER = "31111111-2222-3333-4444-555555555555"
PUT = "PUT", "/v1/kv/app/1", "new"


class Lagging:
    """The client agent uses ``follower``. ``TOKEN`` has ``RULES`` by a role."""

    def __init__(self, deployment, patch):
        self.deployment, self.patch = deployment, patch
        self.follower, self.leader = deployment.use("follower"), deployment.use("leader")
        self.host = deployment.host_of("follower")
        deployment.use("follower")

    async def prepare(self):
        self.at_leader = await self.deployment.connect(self.deployment.host_of("leader"))
        self.policy = await self.root("PUT", "/v1/acl/policy", {"Name": "writer", "Rules": RULES})
        self.role = await self.root("PUT", "/v1/acl/role", {"Name": "writer", "Policies": [{"Name": "writer"}]})
        self.accessor = self.leader.consensus.store.acl.tokens.get(TOKEN).accessor
        await self.root("PUT", f"/v1/acl/token/{self.accessor}", {"Roles": [{"Name": "writer"}]})
        await self.root("PUT", "/v1/catalog/register", {"Node": "far", "Address": "10.0.0.1"})

    async def root(self, method, target, body=None):
        return await self.deployment.ask(method, target, json.dumps(body) if body else "", ROOT, self.at_leader)

    async def session(self, node):
        return (await self.root("PUT", "/v1/session/create", {"Node": node, "TTL": "1h"}))["ID"]

    @contextmanager
    def lagging(self, *servers):
        """They store and acknowledge entries, and apply none."""
        loops = [each.consensus.raft for each in servers or [self.follower]]
        for raft in loops:
            raft._apply = lambda: None
        try:
            yield
        finally:
            for raft in loops:
                del raft._apply
                raft.resume_applying()

    async def begin(self, request, token=TOKEN):
        """Sends it to the follower, directly and through the client agent."""
        connections = [await self.deployment.connect(host) for host in (self.host, AGENT)]
        sent = asyncio.gather(*(self.deployment.send(*request, token=token, connection=each) for each in connections))
        await asyncio.wait([sent], timeout=LAG_SECONDS)
        return sent

    async def statuses_after(self, change, token=TOKEN):
        """``change`` is made while the follower lags, and returns a request."""
        await asyncio.sleep(LAG_SECONDS)
        with self.lagging():
            sent = await self.begin(await change(), token)
        return {status for status, _ in await sent}

    def logged(self, value):
        """How many entries of the leader's log contain these bytes."""
        return sum(value in entry.data for entry in self.leader.consensus.raft.core.log.entries)


@pytest.fixture
async def cluster(tmp_path, monkeypatch):
    async with deployed(tmp_path, monkeypatch) as deployment:
        made = Lagging(deployment, monkeypatch)
        await made.prepare()
        yield made


def registration(name):
    return {"Node": "far", "SkipNodeUpdate": True, "Service": {"ID": "one", "Service": name}}


async def deleted_token(cluster):
    async def change():
        await cluster.root("DELETE", f"/v1/acl/token/{cluster.accessor}")
        return PUT

    assert await cluster.statuses_after(change) == {403}
    assert cluster.leader.consensus.store.kv.get(b"app/1") is None


async def deleted_token_between_two_writes(cluster):
    """Both have the same precondition."""

    async def change():
        await cluster.deployment.put()
        await cluster.root("DELETE", f"/v1/acl/token/{cluster.accessor}")
        return PUT

    assert await cluster.statuses_after(change) == {403}


async def narrowed_permissions(cluster):
    session = await cluster.session("n3")
    requests = [
        PUT, ("DELETE", "/v1/kv/app/?recurse"), ("PUT", "/v1/session/create", '{"Node": "n3"}'),
        ("PUT", f"/v1/session/renew/{session}"), ("PUT", "/v1/catalog/register", json.dumps(registration("web"))),
    ]  # fmt: skip
    records = [
        (f"/v1/acl/policy/{cluster.policy['ID']}", cluster.policy),
        (f"/v1/acl/role/{cluster.role['ID']}", cluster.role),
    ]
    for request in requests:
        for target, record in records:

            async def change(request=request, target=target):
                await cluster.root("PUT", target, {"Name": "writer"})
                return request

            assert await cluster.statuses_after(change) == {403}, (request, target)
            await cluster.root("PUT", target, record)


async def restore_with_other_permissions(cluster):
    """The restored records have smaller indexes than the follower's state."""
    target = f"/v1/acl/policy/{cluster.policy['ID']}"
    await cluster.root("PUT", target, {"Name": "writer"})
    archives = await cluster.leader.operations.archives(TimeSlices(cluster.leader.http.api.clock))
    saved = [piece async for piece in (await archives.save(ReadMode.DEFAULT)).pieces]
    await cluster.root("PUT", target, cluster.policy)

    async def pieces():
        for piece in saved:
            yield piece

    async def change():
        await archives.restore(pieces(), cluster.leader.config)
        return PUT

    assert await cluster.statuses_after(change) == {403}


async def new_token(cluster):
    async def change():
        await cluster.root("PUT", "/v1/acl/token", {"SecretID": OTHER, "Policies": [{"Name": "writer"}]})
        return PUT

    assert await cluster.statuses_after(change, OTHER) == {200}


async def widened_policy(cluster):
    async def change():
        rules = 'key_prefix "" { policy = "write" }'
        await cluster.root("PUT", f"/v1/acl/policy/{cluster.policy['ID']}", {"Name": "writer", "Rules": rules})
        return "PUT", "/v1/txn", json.dumps([{"KV": {"Verb": "set", "Key": "elsewhere"}}])

    assert await cluster.statuses_after(change) == {200}
    assert cluster.logged(b"elsewhere") == 2


async def unknown_session(cluster):
    for verb, node, status in (
        ("destroy", "n0", 403),
        ("renew", "n0", 403),
        ("renew", "n3", 200),
        ("destroy", "n3", 200),
    ):

        async def change(verb=verb, node=node):
            return "PUT", f"/v1/session/{verb}/{await cluster.session(node)}"

        assert await cluster.statuses_after(change) == {status}, (verb, node)
    assert len(cluster.leader.consensus.store.sessions.list()) == 3


async def replaced_service(cluster):
    """The ID now belongs to a service that the token may not write."""
    operation = {"Service": {"Verb": "set", "Node": "far", "Service": registration("web")["Service"]}}
    for target, body, status in (
        ("/v1/catalog/register", registration("web"), 403),
        ("/v1/catalog/deregister", {"Node": "far", "ServiceID": "one"}, 403),
        ("/v1/txn", [operation], 409),
    ):
        await cluster.root("PUT", "/v1/catalog/register", registration("web"))

        async def change(target=target, body=body):
            await cluster.root("PUT", "/v1/catalog/register", registration("db"))
            return "PUT", target, json.dumps(body)

        assert await cluster.statuses_after(change) == {status}, target
        assert cluster.leader.consensus.store.catalog.service("far", "one").service == "db"


async def service_that_the_follower_would_refuse(cluster):
    """The handler's own refusal is outdated: the ID now belongs to a service that the token may write."""
    for target, body in (
        ("/v1/catalog/register", registration("web")),
        ("/v1/catalog/deregister", {"Node": "far", "ServiceID": "one"}),
    ):
        await cluster.root("PUT", "/v1/catalog/register", registration("db"))

        async def change(target=target, body=body):
            await cluster.root("PUT", "/v1/catalog/register", registration("web"))
            return "PUT", target, json.dumps(body)

        assert await cluster.statuses_after(change) == {200}, target


async def deleted_token_with_an_invalid_request(cluster):
    """The handler refuses the first request, and ``submit`` the second, for its size. The token's error comes first."""
    cluster.patch.setattr(command_checks, "COMMAND_BYTES_MAX", 1000)
    for fields in ({"TTL": "1ms"}, {"Name": "x" * 1000}):
        token = await cluster.root("PUT", "/v1/acl/token", {"Roles": [{"Name": "writer"}]})

        async def change(token=token, fields=fields):
            await cluster.root("DELETE", f"/v1/acl/token/{token['AccessorID']}")
            return "PUT", "/v1/session/create", json.dumps({"Node": "n3", **fields})

        assert await cluster.statuses_after(change, token["SecretID"]) == {403}, fields


async def unchanged_registration(cluster):
    """It needs no log entry, so no leader checks it."""
    request = "PUT", "/v1/catalog/register", json.dumps(registration("web"))
    await cluster.deployment.ask(*request)

    async def change():
        await cluster.root("DELETE", f"/v1/acl/token/{cluster.accessor}")
        return request

    assert await cluster.statuses_after(change) == {403}


async def revoked_token_of_a_service(cluster):
    """The client agent has cached the token, so it is the servers that refuse its sync."""
    deployment = cluster.deployment
    await deployment.ask("PUT", "/v1/agent/service/register", '{"Name": "web"}')
    await asyncio.sleep(LAG_SECONDS)
    with cluster.lagging():
        await cluster.root("DELETE", f"/v1/acl/token/{cluster.accessor}")
        changed = '{"Name": "web", "Tags": ["new"]}'
        sent = asyncio.create_task(deployment.send("PUT", "/v1/agent/service/register", changed))
        await asyncio.sleep(LAG_SECONDS)
    await sent
    assert not cluster.leader.consensus.store.catalog.service("n3", "web").tags


async def session_at_its_limit_of_keys(cluster):
    cluster.patch.setattr(locks, "SESSION_KEYS_MAX", 1)
    session = await cluster.session("n3")

    async def change():
        await cluster.root("PUT", f"/v1/kv/app/first?acquire={session}")
        return "PUT", f"/v1/kv/app/second?acquire={session}"

    assert await cluster.statuses_after(change) == {400}


async def new_leader_that_has_not_applied_the_revocation(cluster):
    successor = next(
        each for each in cluster.deployment.servers.values() if each not in (cluster.leader, cluster.follower)
    )
    await asyncio.sleep(LAG_SECONDS)
    with cluster.lagging(cluster.follower, successor):
        await cluster.root("DELETE", f"/v1/acl/token/{cluster.accessor}")
        transfer = asyncio.create_task(
            cluster.leader.operations.operators.transfer_leadership(successor.operations.node_id)
        )
        await until(
            lambda: cluster.follower.consensus.raft.core.leader_id == successor.operations.node_id, "the new leader"
        )
        assert cluster.follower.consensus.precondition(TOKEN) is not None
        sent = await cluster.begin(PUT)
    assert {status for status, _ in await sent} == {403}
    await transfer


SCENARIOS = [
    deleted_token, narrowed_permissions, restore_with_other_permissions, new_token, widened_policy, unknown_session,
    replaced_service, unchanged_registration, revoked_token_of_a_service, session_at_its_limit_of_keys,
    new_leader_that_has_not_applied_the_revocation, deleted_token_between_two_writes,
    service_that_the_follower_would_refuse, deleted_token_with_an_invalid_request,
]  # fmt: skip


@pytest.mark.parametrize("scenario", SCENARIOS)
async def test_writes_through_a_lagging_follower_are_authorized_against_the_latest_state(cluster, scenario):
    await scenario(cluster)


async def test_a_write_does_not_wait_for_a_follower_that_lags_only_on_unrelated_entries(cluster):
    await asyncio.sleep(LAG_SECONDS)
    with cluster.lagging():
        await cluster.root("PUT", "/v1/acl/token", {"SecretID": OTHER, "Policies": [{"Name": "writer"}]})
        await cluster.root("PUT", "/v1/catalog/register", registration("db"))
        assert (await cluster.begin(PUT)).result() == [(200, b"true")] * 2


@pytest.mark.parametrize(
    ("failure", "is_executed", "status"),
    [
        (RpcError("EOF", sent=True), True, 500),
        (RpcError("refused", sent=False), False, 200),
        (RpcFailure(UNKNOWN, ""), False, 200),
    ],
    ids=["lost reply", "not sent", "leader of an earlier release"],
)
async def test_a_write_is_sent_again_only_if_it_was_certainly_not_carried_out(cluster, failure, is_executed, status):
    await asyncio.sleep(LAG_SECONDS)
    consensus = cluster.follower.consensus
    client = consensus.pool.client(consensus.leader_address())
    call = client.call

    def failing(method, argument, done):
        if method is not rpc_methods.APPLY_IF:
            return call(method, argument, done)
        if is_executed:
            return call(method, argument, lambda *reply: done(failure, b""))
        return asyncio.get_running_loop().call_soon(done, failure, b"")

    cluster.patch.setattr(client, "call", failing)
    assert {status for status, _ in await (await cluster.begin(PUT))} == {status}
    assert cluster.logged(b"app/1") == 2


@contextmanager
def intercepted(cluster):
    """Collects the follower's optimistic calls, as a leader would that has stopped. Each is sent by calling it."""
    consensus, calls = cluster.follower.consensus, []
    client = consensus.pool.client(consensus.leader_address())
    call = client.call

    def hold_back(method, argument, done):
        if method not in (rpc_methods.APPLY_IF, rpc_methods.RENEW_SESSION_IF):
            return call(method, argument, done)
        calls.append((partial(call, method, argument), done))
        return 0

    client.call = hold_back
    yield calls
    del client.call


async def transfer(cluster, to):
    await cluster.leader.operations.operators.transfer_leadership(to.operations.node_id)
    await until(lambda: to.consensus.raft.leads_and_caught_up, "the new leader")


@pytest.mark.parametrize("verb", ["put", "create", "renew"])
async def test_a_write_that_the_former_leader_has_not_appended_is_applied_once_by_the_new_leader(cluster, verb):
    """Also if the former one reads it at last, and leads again by then: it is carried out once."""
    requests = {
        "put": PUT,
        "create": ("PUT", "/v1/session/create", '{"Node": "n3", "Name": "app/1"}'),
        "renew": ("PUT", f"/v1/session/renew/{await cluster.session('n3')}"),
    }
    await asyncio.sleep(LAG_SECONDS)
    with intercepted(cluster) as calls:
        sent = await cluster.begin(requests[verb])
    await cluster.root("PUT", "/v1/kv/app/2", "new")
    await transfer(cluster, cluster.follower)
    await asyncio.wait([sent], timeout=LAG_SECONDS)
    assert [status for status, _ in sent.result()] == [200, 200]
    await transfer(cluster, cluster.leader)
    for send, done in calls:
        send(done)
    await asyncio.sleep(LAG_SECONDS)
    assert (len(calls), cluster.logged(b"app/1")) == (2, 0 if verb == "renew" else 2)


@pytest.mark.parametrize(("verb", "entries_before"), [("put", 0), ("create", 0), ("put", ENTRIES_MAX)])
async def test_a_write_that_the_former_leader_has_appended_is_not_repeated(cluster, verb, entries_before):
    """A write behind the entries that the follower searches must not count as lost: it would be applied twice."""
    request = PUT if verb == "put" else ("PUT", "/v1/session/create", '{"Node": "n3", "Name": "app/1"}')
    await asyncio.sleep(LAG_SECONDS)
    with intercepted(cluster) as calls:
        sent = await cluster.begin(request)
    await asyncio.gather(*(cluster.leader.consensus.write(commands.KVSet(b"a", b"")) for _ in range(entries_before)))
    for send, _ in calls:
        send(lambda *reply: None)
    await asyncio.sleep(LAG_SECONDS)
    await transfer(cluster, cluster.follower)
    for _, done in calls:
        done(RpcError("EOF", sent=True), b"")
    assert ([status for status, _ in await sent], cluster.logged(b"app/1")) == ([500, 500], 2)


async def test_a_follower_does_not_repeat_a_client_agents_own_write_whose_reply_is_lost(cluster):
    await asyncio.sleep(LAG_SECONDS)
    with intercepted(cluster) as calls:
        write = asyncio.create_task(cluster.deployment.agent.consensus.write(commands.Deregister("n3", "app/1")))
        await until(lambda: calls, "the optimistic call")
    [(send, done)] = calls
    send(lambda *reply: done(RpcError("EOF", sent=True), b""))
    with pytest.raises(PyconsulError, match="EOF"):
        await write
    assert cluster.logged(b"app/1") == 1


@pytest.mark.parametrize("default_policy", ["", "allow"], ids=["no ACLs", "allow"])
async def test_a_follower_stops_authorizing_writes_optimistically_if_the_leaders_acl_settings_differ(
    cluster, default_policy
):
    cluster.leader.consensus.optimistic_calls.default_policy = default_policy
    the_followers_view_of_the_token_is_enough(cluster)  # such a leader might allow anything
    await deleted_token(cluster)
    assert cluster.follower.consensus.precondition(ROOT) is None


@pytest.mark.parametrize(("outage_seconds", "status"), [(5, 200), (9, 500)])
async def test_a_write_survives_a_partition_from_the_leader_only_within_the_hold_timeout(
    cluster, outage_seconds, status
):
    await asyncio.sleep(LAG_SECONDS)
    consensus, connection = cluster.follower.consensus, await cluster.deployment.connect(cluster.host)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(consensus.raft, "_receive", lambda payloads: None)
        patch.setattr(cluster.leader.consensus.raft, "confirm_leadership", (waiting := []).append)
        sent = asyncio.create_task(cluster.deployment.send(*PUT, connection=connection))
        await asyncio.sleep(outage_seconds)
        assert consensus.health.is_cut_off
        assert sent.done() == (status == 500)
    for confirmed in waiting:
        confirmed(True)
    assert (await sent)[0] == status


async def test_a_write_waits_instead_of_going_to_a_silent_leader(cluster):
    """It would end with an unknown outcome, where the next leader can carry it out."""
    consensus = cluster.follower.consensus
    assert consensus.precondition(TOKEN) is not None
    consensus.raft.last_contact -= 1
    assert consensus.precondition(TOKEN) is None


async def test_the_leader_refuses_a_tombstone_reap_submitted_with_a_followers_acl_precondition(cluster):
    await asyncio.sleep(LAG_SECONDS)
    consensus = cluster.follower.consensus
    with pytest.raises(NotAppliedError):
        await result_of(
            lambda done: consensus.submit(commands.TombstoneReap(1), done, b"", consensus.precondition(ROOT))
        )


async def test_declaring_an_optimistically_authorized_endpoint_with_an_async_handler_raises_an_error():
    """Its refusal, which may be outdated, would be taken for the result of the write."""

    async def handler(call): ...

    with pytest.raises(InvariantError, match="before it returns"):
        Write(handler, "Writes", "operator:write", forwarding=OPTIMISTIC)


def the_followers_view_of_the_token_is_enough(cluster):
    cluster.patch.setattr(preconditions, "precondition_holds", lambda *arguments: True)


def the_followers_view_of_the_session_is_enough(cluster):
    cluster.patch.setattr(preconditions, "DECIDED_BY_TOKEN", {commands.SessionDestroy})


def a_new_leader_knows_the_state(cluster):
    cluster.patch.setattr(
        preconditions.PreconditionHandlers, "_when_current", lambda self, argument, reply, then: then()
    )


@pytest.mark.parametrize(
    ("plant", "scenario"),
    [
        (the_followers_view_of_the_token_is_enough, deleted_token),
        (the_followers_view_of_the_session_is_enough, unknown_session),
        (a_new_leader_knows_the_state, new_leader_that_has_not_applied_the_revocation),
    ],
)
async def test_the_lagging_follower_scenarios_detect_injected_authorization_bugs(cluster, plant, scenario):
    plant(cluster)
    with pytest.raises(AssertionError, match=r"\{200\} == \{403\}"):
        await scenario(cluster)
