"""Converts legacy intentions to config entries. Before 1.9, Consul had a table of them, with namespaces."""

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

from msgspec.structs import replace

from pyconsul.codec.fields import UNSIGNED, binary
from pyconsul.codec.quote import quote
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import DecodeError
from pyconsul.model.config_entry import INTENTIONS, ConfigEntry, intention_precedence
from pyconsul.model.config_fields import from_record, in_order

_DEFAULT = "default"
_SOURCE_FIELDS = {
    "SourceName": "Name", "Action": "Action", "ID": "LegacyID", "Description": "Description", "Meta": "LegacyMeta",
    "CreatedAt": "LegacyCreateTime", "UpdatedAt": "LegacyUpdateTime",
}  # fmt: skip


class LegacyIntention(NamedTuple):
    """An intention from Consul before 1.9. ``source`` has the form of an item in a config entry's ``Sources``."""

    source_namespace: str
    source: dict[str, Any]
    namespace: str
    destination: str
    create_index: int
    modify_index: int

    def __str__(self) -> str:
        ends = quote(f"{self.source_namespace}/{self.source['Name']}"), quote(f"{self.namespace}/{self.destination}")
        return f"intention {ends[0]} => {ends[1]} ({self.source['Action']})"

    @property
    def in_other_namespace(self) -> bool:
        return not {self.source_namespace, self.namespace} <= {_DEFAULT, "*"}

    @property
    def wildcards(self) -> tuple[int, int]:
        """The number of wildcards in the destination and in the source. Fewer wildcards give higher precedence."""
        source = (self.source_namespace, self.source["Name"])
        return (self.namespace, self.destination).count("*"), source.count("*")


def read_intention(record: dict[Any, Any]) -> LegacyIntention:
    """Parses a legacy intention from a snapshot archive or another datacenter. Raises DecodeError if it is invalid."""
    given = {to_text(binary(name)): value for name, value in record.items()}

    def text(name: str) -> str:
        return to_text(binary(given.get(name) or b""))

    destination = text("DestinationName")
    times = {name: binary(given[name]) for name in ("CreatedAt", "UpdatedAt") if given.get(name)}
    source = from_record("Source", {ours: (given | times).get(theirs) for theirs, ours in _SOURCE_FIELDS.items()})
    if "Name" not in source or not destination:
        raise DecodeError(f"intention {text('ID')} lacks its source or its destination")
    source |= {
        "Action": "allow" if source.get("Action") == "allow" else "deny",
        "Type": "consul",
        "Precedence": intention_precedence(source["Name"], destination),
    }
    return LegacyIntention(
        text("SourceNS").lower() or _DEFAULT,
        in_order("Source", source),
        text("DestinationNS").lower() or _DEFAULT,
        destination,
        UNSIGNED.read(given.get("CreateIndex") or 0),
        UNSIGNED.read(given.get("ModifyIndex") or 0),
    )


def with_intentions(
    entries: Iterable[ConfigEntry], intentions: Iterable[LegacyIntention], warnings: list[str]
) -> Iterator[ConfigEntry]:
    """Merges legacy intentions into ``service-intentions`` config entries, and yields all resulting entries.

    Each connection stays allowed or denied as before. An intention that never decided a connection may have to be left
    out; a message about it is appended to ``warnings``.
    """
    existing = {entry.name.lower(): entry for entry in entries}
    by_destination: dict[str, list[LegacyIntention]] = {}
    for intention in intentions:
        if intention.in_other_namespace:
            warnings.append(f"{intention} is left out: there are no services in other namespaces")
        else:
            by_destination.setdefault(intention.destination.lower(), []).append(intention)
    for key, added in by_destination.items():
        first = added[0]
        empty = ConfigEntry(INTENTIONS, first.destination, {}, min(each.create_index for each in added))
        yield _extended(existing.pop(key, empty), added, warnings)
    yield from existing.values()


def _extended(entry: ConfigEntry, intentions: list[LegacyIntention], warnings: list[str]) -> ConfigEntry:
    sources = {source["Name"]: source for source in entry.fields.get("Sources", ())}
    for_all: str | None = None
    """The action of the intention with the source ``*``, once one is seen.

    It shadowed all later intentions of this loop. In a config entry they would override it, so those with another
    action are left out.
    """
    for intention in sorted(intentions, key=lambda each: (each.wildcards, each.source["Name"])):
        source = intention.source
        if source["Name"] not in sources and for_all in (None, source["Action"]):
            sources[source["Name"]] = source
            for_all = source["Action"] if source["Name"] == "*" else for_all
        elif sources.get(source["Name"]) != source:
            warnings.append(f"{intention} is left out: another one has precedence wherever it applies")
    ordered = sorted(sources.values(), key=lambda source: source["Name"] == "*")
    modify_index = max(entry.modify_index, *(each.modify_index for each in intentions))
    return replace(entry, fields=in_order(INTENTIONS, {**entry.fields, "Sources": ordered}), modify_index=modify_index)
