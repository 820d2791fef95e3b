"""Archives made by Consul are read, and what is written can be read by Consul's rules."""

import json
from typing import Any

import msgpack
import msgspec
import pytest

from pyconsul.codec.times import unpack_time
from pyconsul.errors import DecodeError
from pyconsul.model.catalog import Node, Service
from pyconsul.model.proxy import PROXY
from pyconsul.state.archive.state_reader import StateReader
from pyconsul.state.store import FOREIGN, INDEX_TABLE, NODES, SERVICES, Contents, Store
from tests.kit.memory import MemoryAgent
from tests.unit.state.archive import consul_format
from tests.unit.state.archive.harness import DATA, archive_of, contents_of

NAMES = ("kv", "locks", "full", "consul116", "entries116")
"""The last two are from Consul 1.16.1, the others are from 1.10.7. ``entries116`` has config entries of all kinds."""
TIME_BYTES = 15


async def told(contents: Contents, expected: dict[str, Any]) -> dict[str, Any]:
    """What the HTTP API says of the same things as in ``expected``."""
    api = MemoryAgent()
    api.backend.consensus.machine.store.replace(contents)
    ask = api.ask
    nodes = [node["Node"] for node in expected["nodes"]]
    found = {
        "kv": await ask("GET", "/v1/kv/?recurse"),
        "sessions": await ask("GET", "/v1/session/list"),
        "nodes": await ask("GET", "/v1/catalog/nodes"),
        "services": await ask("GET", "/v1/catalog/services"),
        "queries": await ask("GET", "/v1/query"),
        "coordinates": await ask("GET", "/v1/coordinate/nodes"),
        "node_services": {name: (await ask("GET", f"/v1/catalog/node/{name}"))["Services"] for name in nodes},
        "node_checks": {name: await ask("GET", f"/v1/health/node/{name}") for name in nodes},
        "config_entries": {kind: await ask("GET", f"/v1/config/{kind}") for kind in expected["config_entries"]},
        "roots": await ask("GET", "/v1/connect/ca/roots"),
        "intentions": await ask("GET", "/v1/connect/intentions"),
    }
    return {name: value for name, value in found.items() if name in expected}


def without_newer(found: dict[str, Any]) -> dict[str, Any]:
    """What Consul 1.10 did not say yet is empty in the archives."""
    for services in found.get("node_services", {}).values():
        for service in services.values():
            assert not service.pop("PeerName", "")
    for query in found.get("queries", ()):
        assert not (query["Service"].pop("SamenessGroup", "") or query["Service"].pop("Peer", ""))
        assert not query["Service"]["Failover"].pop("Targets", None)
    for entry in found["config_entries"].get("mesh", ()):
        entry["Name"] = "mesh"  # which Consul does not say
    return {**found, "config_entries": without_empty(found["config_entries"])}


def without_empty(value: Any) -> Any:
    """Without fields that Consul shows although they are empty."""
    if isinstance(value, list):
        return [without_empty(item) for item in value]
    if not isinstance(value, dict):
        return value
    return {name: kept for name, item in value.items() if (kept := without_empty(item)) not in (None, "", False, {})}


@pytest.mark.parametrize("name", NAMES)
async def test_archives_of_consul_contain_the_recorded_state(name: str) -> None:
    expected = json.loads((DATA / f"{name}.json").read_text())
    found = await told(contents_of((DATA / f"{name}.snap").read_bytes()), expected)
    assert without_newer(found) == without_newer({part: expected[part] for part in found})


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("size", [1, 7, 1000])
def test_archive_reads_the_same_in_chunks_of_any_size(name: str, size: int) -> None:
    archive = (DATA / f"{name}.snap").read_bytes()
    assert contents_of(archive, size) == contents_of(archive)


@pytest.mark.parametrize("name", NAMES)
def test_a_written_archive_is_read_back(name: str) -> None:
    contents = contents_of((DATA / f"{name}.snap").read_bytes())
    assert contents_of(archive_of(contents)) == contents


@pytest.mark.parametrize("name", NAMES)
def test_rewritten_archive_keeps_the_records_that_consul_wrote(name: str) -> None:
    """Each record that Consul wrote is there again, and has the same values in all fields that we write."""
    original = (DATA / f"{name}.snap").read_bytes()
    _, header, ours = consul_format.read(archive_of(contents_of(original)))
    _, _, theirs = consul_format.read(original)
    assert header["LastIndex"] == json.loads((DATA / f"{name}.json").read_text())["index"]
    # Chunks (29) are dropped, and the tables with an index record (16) differ. The loop below compares the indexes.
    assert sorted(kind for kind, _ in theirs if kind not in (16, 29)) == sorted(kind for kind, _ in ours if kind != 16)
    for kind, record in theirs:
        if kind == 16 and record["Key"] in (b"kvs", b"tombstones"):  # which are one here
            (ours_is,) = [each["Value"] for number, each in ours if number == 16 and each["Key"] == record["Key"]]
            assert ours_is >= record["Value"]
        elif kind == 22:
            entry = consul_format.config_entry(record)
            assert any(covers(entry, consul_format.config_entry(value)) for other, value in ours if other == 22), entry
        elif kind != 29 and not (kind == 16 and record["Key"].startswith(b"peer.")):
            assert any(kind == other and covers(record, value) for other, value in ours), (kind, record)


def covers(theirs: Any, ours: Any) -> bool:
    """Missing and empty values are the same to Consul; names of linked policies are looked up by it."""
    if isinstance(theirs, dict) and isinstance(ours, dict):
        names = {*theirs, *ours} - {"Syntax", "LocallyRegisteredAsSidecar"}
        if "Syntax" in theirs or "Type" in theirs:  # Consul 1.10 computed hashes in another way
            names.discard("Hash")
        if "PrivateKey" in theirs:  # the authority has one index here, and the ID that all versions find
            names -= {"CreateIndex", "ModifyIndex", "ID"}
        if set(theirs) == {"ID", "Name"}:
            names = {"ID"}
        return all(covers(theirs.get(name), ours.get(name)) for name in names)
    if isinstance(theirs, list) and isinstance(ours, list) and theirs:
        return len(theirs) == len(ours) and all(map(covers, theirs, ours, strict=True))
    if isinstance(theirs, bytes) and len(theirs) == TIME_BYTES and theirs[0] == 1:
        return unpack_time(theirs) == unpack_time(ours)  # in any time zone
    if isinstance(theirs, float) and ours:
        return theirs == pytest.approx(ours)  # Consul writes short ones
    return theirs == ours or not (theirs or ours) or (isinstance(theirs, dict) and not ours and covers(theirs, {}))


def with_more(value: Any) -> Any:
    """With one more field in each object."""
    if isinstance(value, list):
        return [with_more(item) for item in value]
    if not isinstance(value, dict):
        return value
    more = {name: with_more(item) for name, item in value.items()}
    if value and all(isinstance(item, dict) for item in value.values()):
        return more  # it has names of others: addresses by their kind
    return {**more, "Later": ""}


def without_more(value: Any) -> Any:
    """The reader keeps the added field in free-form maps, such as metadata, and in records that it only passes on."""
    if isinstance(value, list | tuple):
        return type(value)(map(without_more, value))
    if isinstance(value, dict):
        return {name: without_more(item) for name, item in value.items() if name != "Later"}
    return value


@pytest.mark.parametrize("name", NAMES)
def test_fields_of_later_versions_are_passed_over(name: str) -> None:
    _, header, records = consul_format.read((DATA / f"{name}.snap").read_bytes())
    pack = msgpack.Packer(use_bin_type=False).pack

    def unpacked(kind: int, record: bytes) -> tuple[int, Any]:
        return kind, msgpack.unpackb(record, unicode_errors="surrogateescape")

    def rows_of(records: list[tuple[int, Any]]) -> Any:
        reader = StateReader()
        state = pack(header) + b"".join(bytes((kind,)) + pack(record) for kind, record in records)
        rows = [*reader.feed(state), *reader.end()]
        return msgspec.to_builtins([(kind, unpacked(*row) if kind == FOREIGN else row) for kind, row in rows])

    expected = rows_of(records)
    assert {NODES, SERVICES} <= {kind for kind, _ in expected}
    assert without_more(rows_of([(kind, with_more(record)) for kind, record in records])) == expected


def test_restored_service_indexes_are_set_to_the_last_index_of_the_snapshot() -> None:
    proxy = {"Kind": "connect-proxy", "ID": "p", "Service": "p", "Proxy": {"DestinationServiceName": "Web"}}
    reader = StateReader()
    list(reader.feed(msgpack.packb({"LastIndex": 9}) + b"\0" + msgpack.packb({"Node": "n", "Service": proxy})))
    marks = [row for part, row in reader.end() if part == INDEX_TABLE]
    assert ("service/p", 9) in marks and ("connect/web", 9) in marks
    rows: dict[int, list[Any]] = {kind: [] for kind in Store().parts}
    written = archive_of(Contents(9, 0, {**rows, INDEX_TABLE: marks}))
    assert not [record for _, record in consul_format.read(written)[2] if b"connect" in record.get("Key", b"")]


def test_a_proxy_definition_survives_an_archive_round_trip_including_its_empty_fields() -> None:
    """Also its empty fields, which Consul shows."""
    given = {"DestinationServiceName": "web", "Config": {"a": ""}, "Upstreams": [{"DestinationName": "db"}]}
    proxy = PROXY.read(given)
    assert proxy["Mode"] == proxy["Upstreams"][0]["DestinationType"] == ""
    service = Service("n", "p", "p", kind="connect-proxy", proxy=proxy)
    rows: dict[int, list[Any]] = {kind: [] for kind in Store().parts}
    rows |= {NODES: [Node("", "n", "10.0.0.1", "dc1")], SERVICES: [service]}
    [restored] = contents_of(archive_of(Contents(9, 0, rows))).rows[SERVICES]
    assert json.dumps(restored.proxy) == json.dumps(proxy)


def test_truncated_or_corrupt_archive_raises_decode_error() -> None:
    good = (DATA / "locks.snap").read_bytes()
    for cut in range(0, len(good), 37):
        with pytest.raises(DecodeError, match="EOF"):
            contents_of(good[:cut])
    with pytest.raises(DecodeError, match="unexpected EOF"):
        contents_of(good + b"more")
    for at in range(12, len(good), 41):
        with pytest.raises(DecodeError):
            contents_of(good[:at] + bytes((good[at] ^ 0x10,)) + good[at + 1 :])


def test_malformed_or_truncated_record_raises_a_descriptive_error() -> None:
    reader = StateReader()
    with pytest.raises(DecodeError, match="unreadable KVS record"):
        list(reader.feed(b"\x81\xa9LastIndex\x05\x02\x81\xa3Key\x05"))
    reader = StateReader()
    list(reader.feed(b"\x81\xa9LastIndex\x05\x02\x81\xa3Ke"))
    with pytest.raises(DecodeError, match="in the middle of a record"):
        list(reader.end())
