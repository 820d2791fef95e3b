"""A reply that is encoded from records has the same bytes as one that is converted from the JSON response."""

from typing import Any

import msgspec
import pytest

from pyconsul.api.body_format import JSON, Forms
from pyconsul.api.catalog.as_json import CHECK_FORMS, HEALTH_FORMS, INSTANCE_FORMS, NODE_FORMS, SERVICE_FORMS
from pyconsul.api.keys.kv_lists import ENTRY_FORMS
from pyconsul.codec.field_table import json_to_msgpack
from pyconsul.model import catalog
from pyconsul.model.catalog import Check, Health, Instance, Node, Service
from pyconsul.model.kv import KV_ENTRY, KVEntry
from pyconsul.rpc.consul.reply_encoding import MSGPACK
from pyconsul.rpc.wire.calls import pack
from pyconsul.state import store as parts
from tests.unit.model.filled_records import filled_records

FILLED = filled_records()
SPARSE_SERVICE = Service("n", "s", "s", [], tagged_addresses={"lan": {"Address": "", "Port": 0}})
"""Without tags or tagged addresses, a reply differs from JSON: see test_full_sync.py."""


@pytest.mark.parametrize(
    ("node", "service", "check", "entry"),
    [
        tuple(FILLED[part] for part in (parts.NODES, parts.SERVICES, parts.CHECKS, parts.KEYS)),
        (Node("", "n", "", ""), SPARSE_SERVICE, Check("n", "c", "", service_tags=[]), KVEntry(b"k", b"", 0, 1, 1)),
    ],
    ids=["filled", "empty"],
)
def test_direct_msgpack_encoding_equals_conversion_from_json(
    node: Node, service: Service, check: Check, entry: KVEntry
) -> None:
    cases: list[tuple[Forms, Any, Any]] = [
        (NODE_FORMS, catalog.NODE, node),
        (SERVICE_FORMS, catalog.SERVICE, service),
        (CHECK_FORMS, catalog.CHECK, check),
        (INSTANCE_FORMS, catalog.INSTANCE, Instance(node, service)),
        (HEALTH_FORMS, catalog.HEALTH, Health(node, service, [check])),
        (ENTRY_FORMS, KV_ENTRY, entry),
    ]
    for forms, fields, record in cases:
        converted = json_to_msgpack(fields)(msgspec.json.decode(JSON.encode(forms.json(record))))
        assert MSGPACK.encode(forms.msgpack(record)) == pack(converted)


@pytest.mark.parametrize("lengths", [(0, 1), (15, 16), (3, 70_000, 0, 2)])
def test_joining_msgpack_arrays_equals_encoding_the_concatenated_list(lengths: tuple[int, ...]) -> None:
    lists = [list(range(length)) for length in lengths]
    assert MSGPACK.whole(list(map(pack, lists))) == pack([item for each in lists for item in each])
