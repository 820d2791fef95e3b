"""Calls from and to Consul before 1.9. ``compat/real_consul/test_old_versions.py`` runs the real ones."""

from collections.abc import AsyncIterator
from typing import Any

import pytest

from pyconsul.acl.builtin import MANAGEMENT_ID
from pyconsul.errors import CallerError
from pyconsul.model.acl import Token
from pyconsul.model.config_entry import INTENTIONS, ConfigEntry
from pyconsul.rpc.wire.calls import unpack_all
from pyconsul.server.secondary.acl_replication import POLICY, TOKEN, AclRound
from pyconsul.server.secondary.primary import Primary
from pyconsul.server.secondary.token_lookup import look_up
from pyconsul.state.fsm.commands import ConfigEntrySet
from pyconsul.system.clock import SystemClock
from pyconsul.testing.local_backend import LocalConsensus
from tests.kit.memory import MANAGEMENT
from tests.unit.rpc.federation.two_datacenters import LOGGER, PrimaryInMemory

LEGACY = {"AccessorID": "a", "SecretID": "s", "Type": "client", "Rules": 'key "x" { policy = "deny" }', "Hash": ""}


@pytest.fixture
async def ours() -> AsyncIterator[PrimaryInMemory]:
    server = await PrimaryInMemory.made()
    yield server
    server.backend.consensus.close()


class OldPrimary:
    """Has one token."""

    def __init__(self, token: dict[str, Any]) -> None:
        self.token = token

    async def call(self, datacenter: str, method: str, argument: dict[str, Any], seconds_max: float = 10.0) -> Any:
        stub = {"AccessorID": self.token["AccessorID"], "Hash": "", "Legacy": bool(self.token["Rules"])}
        replies: dict[str, dict[str, Any]] = {
            "ACL.TokenList": {"Tokens": [stub]},
            "ACL.TokenBatchRead": {"Tokens": [self.token]},
            "ACL.TokenRead": {"Token": self.token},
            "ACL.PolicyList": {"Policies": None},
            "ACL.RoleResolve": {"Roles": [{"ID": "r", "Policies": [{"ID": "p"}]}]},
            "ACL.PolicyResolve": {"Policies": [{"ID": id_, "Name": id_} for id_ in argument.get("PolicyIDs", ())]},
        }
        return {"Index": 5, **replies[method]}


@pytest.mark.access_control
async def test_a_legacy_tokens_rules_replicate_as_a_policy_that_is_deleted_when_the_rules_are_removed() -> None:
    old, consensus = OldPrimary(LEGACY), LocalConsensus(SystemClock(), "n", "", "")
    acl = consensus.store.acl

    async def replicate() -> list[Token]:
        for kind in (TOKEN, POLICY):
            await AclRound(kind, Primary("dc1", old, lambda: MANAGEMENT), consensus, LOGGER)(0)
        return list(acl.tokens.values())

    (token,) = await replicate()
    assert [policy.text for policy in acl.policies_of(token)] == ['key_prefix "x" {\n  policy = "deny"\n}\n']
    assert await replicate() == [token], "it is not written again"
    old.token = {**LEGACY, "Rules": "", "Type": "management"}
    (token,) = await replicate()
    assert (token.policies, len(acl.policies)) == ([MANAGEMENT_ID], 0)


@pytest.mark.access_control
@pytest.mark.parametrize(
    ("fields", "names"),
    [
        ({"AccessorID": ""}, ["legacy"]),
        ({"Type": "management"}, ["global"]),
        ({"Roles": [{"ID": "r"}], "ServiceIdentities": [{"ServiceName": "web"}]}, ["p", "synthetic"]),
    ],
)
async def test_token_policies_are_resolved_from_a_primary_without_expanded_token_reads(
    fields: dict[str, Any], names: list[str]
) -> None:
    found = await look_up(Primary("dc1", OldPrimary(LEGACY | fields), str), "s", 1.0)
    assert found is not None and found[0].accessor
    assert [policy.name.partition("-")[0] for policy in found[1]] == names


@pytest.mark.access_control
async def test_legacy_get_policy_returns_rules_that_grant_no_more_than_the_token_has(ours: PrimaryInMemory) -> None:
    rules = """
        key_prefix "a/" { policy = "write" }  key "a/b" { policy = "read" }  key "c" { policy = "write" }
        service_prefix "w" { policy = "write" }  operator = "read"
    """
    policy = await ours.do("ACL.PolicySet", Policy={"Name": "p", "Rules": rules})
    token = await ours.do("ACL.TokenSet", ACLToken={"Policies": [{"ID": policy["ID"]}]}, Create=True)
    reply = await ours.call("dc1", "ACL.GetPolicy", {"ACL": token["SecretID"]})
    assert reply["Parent"] == "deny"
    assert reply["Policy"] == {
        "Keyring": "deny",
        "Operator": "read",
        "Keys": [{"Prefix": key, "Policy": level} for key, level in (("a/", "write"), ("a/b", "read"), ("c", "deny"))],
        "Services": [{"Name": "w", "Policy": "write", "Intentions": "read"}],
    }
    anonymous = await ours.call("dc1", "ACL.GetPolicy", {"ACL": "anonymous", "Token": MANAGEMENT})
    assert (anonymous["Parent"], anonymous["Policy"]) == ("deny", {"Keyring": "deny", "Operator": "deny"})
    assert (await ours.call("dc1", "ACL.GetPolicy", {"ACL": MANAGEMENT}))["Parent"] == "manage"
    with pytest.raises(CallerError, match="ACL not found"):
        await ours.call("dc1", "ACL.GetPolicy", {"ACL": "unknown"})


async def test_an_old_secondary_gets_intentions_in_the_legacy_format_and_not_as_config_entries(
    ours: PrimaryInMemory,
) -> None:
    async def listed(action: str) -> Any:
        source = {"Name": "web", "Action": action, "Precedence": 9, "Type": "consul"}
        ours.backend.consensus.apply(ConfigEntrySet(ConfigEntry(INTENTIONS, "db", {"Sources": [source]})))
        return (await ours.do("Intention.List", NodeMetaFilters=None))["Intentions"][0]

    first, second = await listed("allow"), await listed("deny")
    assert first["ID"] == second["ID"] and first["Hash"] != second["Hash"]
    assert not (await ours.do("Intention.List"))["Intentions"][0].get("ID")
    assert not (await ours.call("dc1", "Intention.List", {"NodeMetaFilters": None}))["Intentions"], "without a token"
    assert unpack_all(await ours.do("ConfigEntry.ListAll"))[0] == 0
    with pytest.raises(CallerError, match="Permission denied"):
        await ours.call("dc1", "Intention.Apply", {"Op": "delete", "Intention": {"ID": first["ID"]}})
    await ours.do("Intention.Apply", Op="delete", Intention={"ID": first["ID"]})
    assert not ours.backend.consensus.store.config_entries.table
