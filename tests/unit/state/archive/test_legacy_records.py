"""Records that only old versions of Consul write are converted, and what an old version cannot take is named."""

import io
from itertools import combinations, product
from typing import Any

import msgpack
import pytest

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.builtin import MANAGEMENT_ID
from pyconsul.acl.legacy_rules import translate_rules
from pyconsul.acl.resolver import ANONYMOUS_ID
from pyconsul.acl.rules import parse_rules
from pyconsul.api.mesh.intention_match import deciding_intention
from pyconsul.codec.times import pack_time
from pyconsul.codec.uuid import is_uuid
from pyconsul.errors import DecodeError
from pyconsul.model.acl import POLICY, TOKEN, NodeIdentity, Token
from pyconsul.model.config_entry import INTENTIONS, ConfigEntry
from pyconsul.state.archive import kinds
from pyconsul.state.archive.legacy_intentions import read_intention, with_intentions
from pyconsul.state.archive.legacy_tokens import policy_with
from pyconsul.state.archive.preview import problems_in_consul
from pyconsul.state.archive.state_reader import SKIPPED
from pyconsul.state.store import CONFIG_ENTRIES, FOREIGN, TOKENS, Contents, Store
from tests.unit.state.archive import consul_format
from tests.unit.state.archive.harness import (
    DATA,
    LAST_INDEX,
    Record,
    archive,
    archive_of,
    contents_of,
    restored,
    warnings,
)

RULES = 'key "" { policy = "deny" } key "app/" { policy = "write" }'


def saved(rows: dict[int, list[Any]]) -> bytes:
    return archive_of(Contents(LAST_INDEX, 0, {kind: [] for kind in Store().parts} | rows))


def intention(source: str, destination: str, action: str, **more: Any) -> Record:
    ends = (*source.split("/"), *destination.split("/"))
    names = dict(zip(("SourceNS", "SourceName", "DestinationNS", "DestinationName"), ends, strict=True))
    return kinds.LEGACY_INTENTION, {"ID": f"{source} {destination}", "Action": action, **names, **more}


def token(secret: str, rules: str = "", **more: Any) -> Record:
    return kinds.TOKEN, {"AccessorID": "", "SecretID": secret, "Type": "client", "Rules": rules, **more}


def may(store: Store, secret: str, right: str, name: str = "") -> bool:
    """Under the default policy allow."""
    found = store.acl.tokens.get(secret)
    assert found is not None
    rules = [rule for policy in store.acl.policies_of(found) for rule in policy.rules]
    return Authorizer(rules, default=True).allows(right, name)


def test_legacy_intentions_keep_their_fields_when_converted_to_a_config_entry() -> None:
    more = {"Description": "ü", "Meta": {"a": "b"}, "CreatedAt": pack_time(10**18), "CreateIndex": 3, "ModifyIndex": 80}
    data = archive(
        intention("default/*", "default/db", "deny", CreateIndex=5),
        intention("default/web", "default/DB", "allow", **more),
        (kinds.INDEX, {"Key": "config-entries", "Value": 7}),
    )
    entries = restored(data).config_entries
    (entry,) = entries.of_kind(INTENTIONS)
    assert entry.fields["Sources"] == [
        {
            "Name": "web", "Action": "allow", "Precedence": 9, "LegacyID": "default/web default/DB", "Type": "consul",
            "Description": "ü", "LegacyMeta": {"a": "b"}, "LegacyCreateTime": "2001-09-09T01:46:40Z",
        },
        {"Name": "*", "Action": "deny", "Precedence": 8, "LegacyID": "default/* default/db", "Type": "consul"},
    ]  # fmt: skip
    assert (entry.create_index, entry.modify_index, entries.index) == (3, 80, LAST_INDEX)
    assert restored(archive_of(contents_of(data))).config_entries.of_kind(INTENTIONS) == [entry]


def test_converted_intentions_with_namespace_wildcards_keep_their_precedence() -> None:
    """Any two of the nine levels of precedence, the first of which wins where both match."""
    sources, destinations = ("default/web", "default/*", "*/*"), ("default/db", "default/*", "*/*")
    levels = [(source, destination) for destination in destinations for source in sources]
    for pair, actions in product(combinations(levels, 2), product(("allow", "deny"), repeat=2)):
        rules = [(*ends, action) for ends, action in zip(pair, actions, strict=True)]
        store = Store()
        legacy = [read_intention(intention(*rule)[1]) for rule in reversed(rules)]
        store.config_entries.table.load(with_intentions([], legacy, []))
        for web, db in product(("web", "other"), ("db", "other")):
            matching = (action for by, to, action in rules if by.endswith(("*", web)) and to.endswith(("*", db)))
            found = deciding_intention(store, web, db)
            assert (found and found[1]["Action"]) == next(matching, None), (rules, web, db)


def test_intention_dropped_in_conversion_causes_a_warning() -> None:
    _, foreign, shadowed = warnings(
        intention("team/web", "default/db", "allow"),
        intention("*/*", "default/db", "allow"),
        intention("default/*", "default/db", "deny"),
    )
    assert foreign.startswith('intention "team/web" => "default/db" (allow) is left out')
    assert shadowed.startswith('intention "*/*" => "default/db" (allow) is left out')


@pytest.mark.parametrize(
    ("record", "error"),
    [
        (intention("default/web", "team/db", "deny"), '"team/db".*Delete or rewrite'),
        (intention("default/", "default/db", "deny"), "lacks its source"),
        (intention("default/web", "default/db", "deny", CreatedAt=5), "unreadable Intention record"),
        ((kinds.LEGACY_INTENTION, 5), "unreadable Intention record"),
    ],
)
def test_unconvertible_deny_intention_fails_the_restore(record: Record, error: str) -> None:
    with pytest.raises(DecodeError, match=error):
        warnings(record)


def test_unconverted_legacy_intentions_merge_into_config_entries_without_overriding_them() -> None:
    kept = [intention("default/web", "default/db", "allow"), intention("default/api", "default/db", "deny")]
    newer = ConfigEntry(INTENTIONS, "db", {"Sources": [{"Name": "web", "Action": "deny", "Precedence": 9}]})
    data = saved({CONFIG_ENTRIES: [newer], FOREIGN: [(kind, msgpack.packb(value)) for kind, value in kept]})
    (entry,) = restored(data).config_entries.of_kind(INTENTIONS)
    assert [(each["Name"], each["Action"]) for each in entry.fields["Sources"]] == [("web", "deny"), ("api", "deny")]


@pytest.mark.parametrize(
    ("legacy", "meant"),
    [
        (RULES, 'key_prefix "" { policy = "deny" } key_prefix "app/" { policy = "write" }'),
        ('{"query": {"q": {"policy": "read"}}, "keyring": "deny"}', 'keyring="deny" query_prefix "q" {policy="read"}'),
        ('service "w" { policy="read" intentions="write" }', 'service_prefix "w" { policy="read" intentions="write" }'),
        ('acl = "write" mesh = "write" key_prefix "" { policy = "write" } node_prefix "" { policy = "?" }', ""),
        (r'{"key": {"\"}\n\\ü${": {"policy": "deny"}}}', r'{"key_prefix": {"\"}\n\\ü${": {"policy": "deny"}}}'),
    ],
)
def test_legacy_acl_rules_translate_to_prefix_rules(legacy: str, meant: str) -> None:
    assert parse_rules(translate_rules(legacy)) == parse_rules(meant)


def test_legacy_tokens_keep_their_permissions() -> None:
    data = archive(
        token("with", RULES, AccessorID="a"),
        token("without", RULES),
        token("manager", Type="management"),
        token("linked", RULES, AccessorID="b", Type="management", Policies=[{"ID": "p"}]),
        (kinds.LEGACY_ACL, {"ID": "anonymous", "Name": "Anonymous Token", "Type": "client", "Rules": RULES}),
        (kinds.LEGACY_ACL, {"ID": "older", "Name": "ops", "Type": "management"}),
        (kinds.LEGACY_ACL, {"ID": "linked", "Type": "management"}),
        (kinds.LEGACY_BOOTSTRAP, {"AllowBootstrap": False, "ModifyIndex": 4}),
    )
    store = restored(data)
    tokens = {each.secret: each for each in store.acl.tokens.values()}
    for secret in ("with", "without", "anonymous"):
        assert (may(store, secret, "key:write", "app/a"), may(store, secret, "key:read", "secret/a")) == (True, False)
    assert [tokens[secret].policies for secret in ("manager", "older", "linked")] == [[MANAGEMENT_ID]] * 2 + [["p"]]
    assert (tokens["with"].accessor, tokens["anonymous"].accessor) == ("a", ANONYMOUS_ID)
    made = {tokens[secret].accessor for secret in ("without", "manager", "older")}
    assert len(made) == 3 and all(map(is_uuid, made))
    assert (len(store.acl.policies), store.acl.bootstrap_index, tokens["older"].description) == (1, 4, "ops")
    assert contents_of(data) == contents_of(data) == contents_of(archive_of(contents_of(data)))


def test_unreadable_rules_deny_everything_and_are_named_without_the_secret() -> None:
    records = token("s3cret", 'key "', Description="is s3cret"), token("x", 'key "" {policy="?"}', Description="ci")
    store = restored(archive(*records))
    assert not any(may(store, secret, "key:read", "a") for secret in ("s3cret", "x"))
    first, second = warnings(*records)
    assert all(each.accessor in first + second for each in store.acl.tokens.values())
    assert "s3cret" not in first and '("ci")' in second


def test_legacy_token_gets_a_new_policy_if_the_generated_policy_was_edited() -> None:
    changed = POLICY.to_msgpack(policy_with(translate_rules(RULES), "0")) | {"Rules": ""}
    store = restored(archive(token("t", RULES), (kinds.POLICY, changed)))
    assert len(store.acl.policies) == 2 and not may(store, "t", "key:read", "secret/a")


def test_a_management_token_that_lost_its_policies_does_not_get_them_back() -> None:
    demoted = Token("a", "s", management=True)
    assert restored(archive((kinds.TOKEN, TOKEN.to_msgpack(demoted)))).acl.tokens.values() == [demoted]
    _, _, records = consul_format.read(saved({TOKENS: [demoted]}))
    assert [record.get("Type", b"") for kind, record in records if kind == kinds.TOKEN] == [b""]


def test_unsupported_archive_records_are_skipped_with_a_warning_that_counts_them_by_type() -> None:
    assert warnings((35, {}), (99, {}), (35, {}), (kinds.CHUNKS, {})) == [
        f"{SKIPPED}1 ChunkingState, 2 Peering, 1 Unknown99"
    ]
    skipped, authority = warnings((kinds.CA_CONFIG, {"Provider": "vault"}))
    assert skipped == f"{SKIPPED}1 ConnectCAConfig" and "new root" in authority


def test_ca_provider_state_is_written_with_the_id_that_old_consul_versions_expect() -> None:
    _, _, records = consul_format.read(archive_of(contents_of((DATA / "consul116.snap").read_bytes())))
    (id_,) = [record["ID"] for kind, record in records if kind == kinds.CA_PROVIDER_STATE]
    assert id_.startswith(b"07:80:c8:de:f6:41:86:29")


@pytest.mark.parametrize(
    ("rows", "version", "problem"),
    [
        ({CONFIG_ENTRIES: [ConfigEntry(INTENTIONS, "a", {})]}, (1, 8, 7), "the kind service-intentions"),
        ({CONFIG_ENTRIES: [ConfigEntry("ingress-gateway", "a", {})]}, (1, 7, 3), "the kind ingress-gateway"),
        ({CONFIG_ENTRIES: [ConfigEntry("service-resolver", "a", {"Failover": {"v1": {"Targets": [{}]}}})]}, (1, 8, 7),
         "drops Failover.*.Targets"),
        ({FOREIGN: [(30, b"\x80")]}, (1, 7, 3), "the type FederationState"),
        ({TOKENS: [Token("a", "s", nodes=[NodeIdentity("n", "dc1")])]}, (1, 7, 3), "node identities"),
        ({}, (1, 6, 2), "nothing is known"),
    ],
)  # fmt: skip
def test_data_that_an_old_consul_version_cannot_restore_is_reported(
    rows: dict[int, Any], version: tuple[int, ...], problem: str
) -> None:
    file = io.BytesIO(saved(rows))
    (found,) = problems_in_consul(file, version)
    assert problem in found
    assert problems_in_consul(file, (1, 16, 1)) == []
