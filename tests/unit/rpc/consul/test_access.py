"""What agents of Consul learn of tokens, and who gets certificates."""

import asyncio
import gc
from collections.abc import AsyncIterator
from typing import Any

import pytest

from pyconsul.rpc.consul.auto_encrypt import AutoEncrypt, InsecureHandlers
from pyconsul.rpc.consul.dispatch import CallHandler, RpcDispatcher
from pyconsul.rpc.consul.endpoints import RpcEndpoints
from pyconsul.rpc.forwarding.tokens import RemoteResolver, TokenRules
from pyconsul.rpc.wire.calls import RpcCall
from pyconsul.system.clock import SystemClock
from pyconsul.system.time_slices import TimeSlices
from pyconsul.telemetry.metrics import Metrics
from pyconsul.testing.local_backend import LocalBackend
from tests.kit.memory import MANAGEMENT, MemoryAgent, call_rpc
from tests.support.consul_client import request_for

pytestmark = pytest.mark.access_control


@pytest.fixture
async def endpoints() -> AsyncIterator[RpcEndpoints]:
    agent = await MemoryAgent().with_acls()
    yield agent.rpc_endpoints
    agent.close()


async def ask(answers: CallHandler, method: str, secret: str = MANAGEMENT, **argument: Any) -> Any:
    """The result, or the error as a text."""
    error, result = await call_rpc(answers, method, {"Token": secret, **argument})
    return error or result


async def test_an_agent_resolves_a_secret_id_to_its_token_and_policy_rules(endpoints: RpcEndpoints) -> None:
    answers = RpcDispatcher(endpoints)
    policy = await ask(answers, "ACL.PolicySet", Policy={"Name": "p", "Rules": 'key "a" { policy = "read" }'})
    token = await ask(answers, "ACL.TokenSet", ACLToken={"Policies": [{"Name": "p"}]}, Create=True)
    secret = token["SecretID"]
    found = await ask(answers, "ACL.TokenRead", secret, TokenID=secret, TokenIDType="secret")
    assert [link["ID"] for link in found["Token"]["Policies"]] == [policy["ID"]]
    resolved = await ask(answers, "ACL.PolicyResolve", secret, PolicyIDs=[policy["ID"]])
    assert [each["Rules"] for each in resolved["Policies"]] == [policy["Rules"]]
    unknown = await ask(answers, "ACL.TokenRead", "x", TokenID="x", TokenIDType="secret")
    assert unknown == "token does not exist: ACL not found"


@pytest.mark.parametrize(("kind", "field"), [("Policy", "Policies"), ("Role", "Roles")])
async def test_resolving_policies_and_roles_omits_only_deleted_ones(
    endpoints: RpcEndpoints, kind: str, field: str
) -> None:
    """Agents cache what is left out as deleted, for all tokens."""
    answers = RpcDispatcher(endpoints)
    kept, deleted, taken = [(await ask(answers, f"ACL.{kind}Set", **{kind: {"Name": name}}))["ID"] for name in "abc"]
    token = await ask(answers, "ACL.TokenSet", ACLToken={field: [{"ID": kept}, {"ID": deleted}]}, Create=True)
    await ask(answers, f"ACL.{kind}Delete", **{f"{kind}ID": deleted})

    async def resolved(*ids: str) -> Any:
        return await ask(answers, f"ACL.{kind}Resolve", token["SecretID"], **{f"{kind}IDs": list(ids)})

    assert [each["ID"] for each in (await resolved(kept, deleted))[field]] == [kept]
    assert await resolved(kept, taken) == "Permission denied"


async def test_a_token_has_the_policies_of_its_roles(endpoints: RpcEndpoints) -> None:
    answers = RpcDispatcher(endpoints)
    policy = await ask(answers, "ACL.PolicySet", Policy={"Name": "p"})
    await ask(answers, "ACL.RoleSet", Role={"Name": "r", "Policies": [{"Name": "p"}]})
    token = await ask(answers, "ACL.TokenSet", ACLToken={"Roles": [{"Name": "r"}]}, Create=True)
    assert len((await ask(answers, "ACL.PolicyResolve", token["SecretID"], PolicyIDs=[policy["ID"]]))["Policies"]) == 1
    assert await ask(answers, "ACL.PolicyResolve", "", PolicyIDs=[policy["ID"]]) == "Permission denied"


async def test_a_blocking_token_read_by_secret_id_returns_when_the_token_is_updated(endpoints: RpcEndpoints) -> None:
    answers = RpcDispatcher(endpoints)
    token = await ask(answers, "ACL.TokenSet", ACLToken={"Description": "one"}, Create=True)
    own = {"TokenID": token["SecretID"], "TokenIDType": "secret"}
    first = await ask(answers, "ACL.TokenRead", "", **own)
    assert (first["Index"], first["SourceDatacenter"]) == (token["ModifyIndex"], "dc1")
    waiting = asyncio.create_task(ask(answers, "ACL.TokenRead", "", **own, MinQueryIndex=first["Index"]))
    await asyncio.sleep(0)
    await ask(answers, "ACL.TokenSet", ACLToken={"AccessorID": token["AccessorID"], "Description": "two"})
    assert (await waiting)["Token"]["Description"] == "two"


async def test_cancelling_a_call_before_it_starts_leaves_no_unawaited_coroutine(
    endpoints: RpcEndpoints, recwarn: pytest.WarningsRecorder
) -> None:
    waiting = RpcDispatcher(endpoints).begin(RpcCall("Status.Ping", 1, {}), TimeSlices(SystemClock()), pytest.fail)
    assert waiting is not None
    waiting.cancel()
    await asyncio.sleep(0)
    del waiting
    gc.collect()
    assert not recwarn.list, "of coroutines that were never awaited"


async def test_token_clone_makes_a_new_secret_and_authorize_decides_by_the_callers_token(
    endpoints: RpcEndpoints,
) -> None:
    answers = RpcDispatcher(endpoints)
    token = await ask(answers, "ACL.TokenSet", ACLToken={"Description": "one", "NodeIdentities": []}, Create=True)
    of_one = {"AccessorID": token["AccessorID"]}
    clone = await ask(answers, "ACL.TokenClone", ACLToken=of_one)
    assert clone["Description"] == "one" and clone["SecretID"] != token["SecretID"]
    assert (await ask(answers, "ACL.TokenClone", ACLToken={**of_one, "Description": "two"}))["Description"] == "two"
    question = {"Resource": "key", "Segment": "a", "Access": "write"}
    assert await ask(answers, "ACL.Authorize", Requests=[question]) == [{**question, "Allow": True}]
    assert await ask(answers, "ACL.Authorize", clone["SecretID"], Requests=[question]) == [{**question, "Allow": False}]


async def test_the_legacy_intention_list_is_empty_and_has_the_current_index(endpoints: RpcEndpoints) -> None:
    """A new secondary datacenter of Consul uses no intentions as long as its primary has such."""
    answers = RpcDispatcher(endpoints)
    await ask(
        answers, "Intention.Apply", Op="upsert", Intention={"SourceName": "a", "DestinationName": "b", "Action": "deny"}
    )
    now, former = await ask(answers, "Intention.List"), await ask(answers, "Intention.List", Legacy=True)
    assert len(now["Intentions"]) == 1
    assert (former["Intentions"], former["DataOrigin"]) == ([], "legacy")
    assert former["Index"] == now["Index"], "it waits until it has the config entries up to there"


async def test_rpc_methods_need_the_permissions_of_their_endpoints(endpoints: RpcEndpoints) -> None:
    answers = RpcDispatcher(endpoints)
    assert "lacks permission 'key:write'" in await ask(answers, "KVS.Apply", "", Op="set", DirEnt={"Key": "a"})
    assert "lacks permission 'event:write'" in await ask(answers, "Internal.EventFire", "", Name="deploy")
    request = request_for("spiffe://x.consul/ns/default/dc/dc1/svc/web")
    assert "lacks permission 'service:write' on \"web\"" in await ask(answers, "ConnectCA.Sign", "", CSR=request)
    assert (await ask(answers, "ConnectCA.Sign", CSR=request))["Service"] == "web"


async def test_the_keyring_is_listed_with_a_token_that_is_resolved_remotely() -> None:
    async def told(secret: str) -> TokenRules:
        return TokenRules("known", None if secret == MANAGEMENT else [])

    backend, clock = LocalBackend(), SystemClock()
    resolver = RemoteResolver(told, clock, 30.0, "extend-cache", default=False, metrics=Metrics())
    answers, wanted = (
        MemoryAgent(backend=backend, resolver=resolver).dispatcher,
        {"Operation": "list", "Forwarded": True},
    )
    assert "keyring:read" in await ask(answers, "Internal.KeyringOperation", "other", **wanted)
    found = await ask(answers, "Internal.KeyringOperation", **wanted)
    assert [each["Datacenter"] for each in found["Responses"]] == ["dc1"]
    await resolver.stop()
    backend.consensus.close()


async def test_an_agent_without_a_certificate_may_call_auto_encrypt_sign_but_not_other_methods(
    endpoints: RpcEndpoints,
) -> None:
    settings = AutoEncrypt(gossip_key=str, is_allowed=False, roots=["a root"])
    answers = InsecureHandlers(endpoints, settings)
    request = request_for("spiffe://dummy.trustdomain/agent/client/dc/dc1/id/host1")
    assert "AllowTLS must be enabled" in await ask(answers, "AutoEncrypt.Sign", CSR=request)
    settings.is_allowed = True
    assert "lacks permission 'node:write' on \"host1\"" in await ask(answers, "AutoEncrypt.Sign", "", CSR=request)
    assert "mismatched datacenter" in await ask(answers, "AutoEncrypt.Sign", CSR=request, Datacenter="dc2")
    found = await ask(answers, "AutoEncrypt.Sign", CSR=request)
    assert found["IssuedCert"]["Agent"] == "host1"
    assert found["ManualCARoots"] == ["a root"]
    assert len(found["ConnectCARoots"]["Roots"]) == 1
    assert "can't find method" in await ask(answers, "KVS.Get", Key="a")
