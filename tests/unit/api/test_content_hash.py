"""Hashes of services are those of Consul's own agents."""

from typing import Any

import pytest

from pyconsul.api.agent.content_hash import content_hash
from pyconsul.codec.go_hash import fnv

FOO: dict[str, Any] = {
    "ID": "foo",
    "Service": "foo",
    "Tags": ["bar", "baz"],
    "Meta": {},
    "Port": 8000,
    "Weights": {"Passing": 1, "Warning": 1},
}


def test_the_content_hash_equals_consuls() -> None:
    assert content_hash(FOO) == "3e352f348d44f7eb"


def test_fnv_matches_a_known_value() -> None:
    assert fnv(b"foobar") == 0x340D8765A4DDA9C2


@pytest.mark.parametrize(
    "changes",
    [
        {"Tags": ["baz", "bar"]},
        {"Meta": {"a": "b"}},
        {"TaggedAddresses": {"lan": {"Address": "10.0.0.1", "Port": 1}}},
        {"Kind": "connect-proxy", "Proxy": {"Config": {"a": [1, True, None, {"b": 1.5}]}}},
        {"Connect": {"Native": True}},
    ],
)
def test_a_changed_field_changes_the_content_hash(changes: dict[str, Any]) -> None:
    assert content_hash(FOO | changes) != content_hash(FOO)


def test_the_content_hash_ignores_map_order_and_the_datacenter() -> None:
    first, second = {"Meta": {"a": "1", "b": "2"}}, {"Meta": {"b": "2", "a": "1"}, "Datacenter": "dc2"}
    assert content_hash(FOO | first) == content_hash(FOO | second)
