"""Matches intentions, and decides whether a connection is allowed. See docs/reference/http/mesh.md, "Intentions"."""

from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

from pyconsul.api.acl_filter import FilteredStore
from pyconsul.api.context import Api
from pyconsul.model.config_entry import INTENTIONS, ConfigEntry
from pyconsul.state.store import Store

Source = dict[str, Any]
Intention = tuple[ConfigEntry, Source]
"""An intention: the config entry of its destination, and one of its sources."""

BY_DEFAULT = "Default behavior configured by ACLs"


class Decision(msgspec.Struct, frozen=True, rename="pascal", gc=False):
    """Whether a service may connect to another, and why."""

    authorized: bool
    reason: str


def all_intentions(store: Store, *, peered: bool = False) -> Iterator[Intention]:
    """Yields all intentions, or only the readable ones if the store has an ACL filter.

    With ``peered``, intentions whose source is a cluster peer's service are included. Those come from Consul, through a
    snapshot or replication, and never apply to the local service of the same name.
    """
    for entry, sources in _readable_sources(store):
        for source in sources:
            if peered or "Peer" not in source:
                yield entry, source


def _readable_sources(store: Store) -> list[tuple[ConfigEntry, list[Source]]]:
    """Returns each service-intentions entry with those of its sources that pass the store's ACL filter, if any."""
    if isinstance(store, FilteredStore):
        entries = store.unfiltered.config_entries.of_kind(INTENTIONS)
        return [(entry, store.acl_filter.sources(entry)) for entry in entries]
    return [(entry, entry.fields["Sources"]) for entry in store.config_entries.of_kind(INTENTIONS)]


def matching_intentions(store: Store, by: str, name: str, *, peered: bool = True) -> list[Intention]:
    """Returns the intentions that match this source or destination, wildcards included, sorted by precedence.

    As in Consul, destinations are compared ignoring case, and sources are not.
    """
    readable = _readable_sources(store)
    if by == "source":
        names = (name, "*")
        found = [(entry, source) for entry, sources in readable for source in sources if source["Name"] in names]
    else:
        names = (name.lower(), "*")
        found = [(entry, source) for entry, sources in readable if entry.name.lower() in names for source in sources]
    return by_precedence(rule for rule in found if peered or "Peer" not in rule[1])


def by_precedence(rules: Iterable[Intention]) -> list[Intention]:
    def rank(rule: Intention) -> tuple[int, str, str, str]:
        entry, source = rule
        return -source["Precedence"], source.get("Peer", ""), source["Name"], entry.name

    return sorted(rules, key=rank)


def _intentions_for(store: Store, destination: str) -> list[Intention]:
    """Returns the intentions from local sources to a destination or to ``*``, highest precedence first."""
    entries = (store.config_entries.get(INTENTIONS, name) for name in {destination, "*"})
    return by_precedence(
        (entry, source) for entry in entries if entry for source in entry.fields["Sources"] if "Peer" not in source
    )


def deciding_intention(store: Store, source: str, destination: str) -> Intention | None:
    """Returns the intention that decides a connection, or None if the default policy applies.

    ``store`` must not have an ACL filter.
    """
    return next((rule for rule in _intentions_for(store, destination) if rule[1]["Name"] in (source, "*")), None)


def allowed_destinations(api: Api, source: str, candidates: Iterable[str]) -> list[str]:
    """Returns those ``candidates`` that intentions let ``source`` connect to, at least for some L7 requests."""
    rules: dict[str, tuple[int, Source]] = {}
    for rank, (entry, rule) in enumerate(matching_intentions(api.consensus.store, "source", source, peered=False)):
        rules.setdefault(entry.name.lower(), (rank, rule))
    allowed = api.config.acl.policy_in_force == "allow"

    def is_allowed(name: str) -> bool:
        found = [rules[key] for key in (name.lower(), "*") if key in rules]
        if not found:
            return allowed
        _, rule = min(found, key=lambda each: each[0])
        return bool(rule.get("Permissions")) or rule.get("Action") == "allow"

    return list(filter(is_allowed, candidates))


def decide(api: Api, source: str, destination: str) -> Decision:
    """Decides whether one service may connect to another, using all intentions regardless of the caller's ACLs."""
    return _decision(api, deciding_intention(api.consensus.store, source, destination))


def decisions(api: Api, destination: str) -> dict[str, Decision]:
    """Returns the decisions on connections to a destination, by source service.

    There is an entry for each source that an intention names, and one under ``*`` for all other sources.
    """
    found: dict[str, Decision] = {}
    for rule in _intentions_for(api.consensus.store, destination):
        found.setdefault(rule[1]["Name"], _decision(api, rule))
        if "*" in found:
            return found
    return {**found, "*": _decision(api, None)}


def _decision(api: Api, found: Intention | None) -> Decision:
    """Converts the matching intention to a decision, or applies the default ACL policy if there is none.

    An L7 intention denies the connection, because there is no HTTP request here to evaluate it on.
    """
    if found is None:
        return Decision(api.config.acl.policy_in_force == "allow", BY_DEFAULT)
    entry, rule = found
    permissions, action = rule.get("Permissions"), rule.get("Action", "")
    level, what = ("L7", f"Permissions: {len(permissions)}") if permissions else ("L4", f"Action: {action.upper()}")
    text = f"default/{rule['Name']} => default/{entry.name} (Precedence: {rule['Precedence']}, {what})"
    return Decision(action == "allow", f"Matched {level} intention: {text}")
