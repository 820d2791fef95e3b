"""Config entries are read as Consul reads them."""

from typing import Any

import pytest

from pyconsul.model.config_fields import from_record, read, to_record


@pytest.mark.parametrize(
    ("kind", "given", "shown", "record"),
    [
        (
            "service-resolver",
            {"ConnectTimeout": "90s"},
            {"ConnectTimeout": "1m30s"},
            {"ConnectTimeout": 90_000_000_000},
        ),
        ("service-resolver", {"connect_timeout": 15}, {"ConnectTimeout": "15ns"}, {"ConnectTimeout": 15}),
        ("service-resolver", {"RequestTimeout": 0, "DefaultSubset": "", "Redirect": None}, {}, {}),
        (
            "service-defaults",
            {"MaxInboundConnections": "12", "Protocol": 1},
            *2 * [{"MaxInboundConnections": 12, "Protocol": "1"}],
        ),
        ("service-splitter", {"Splits": {"Weight": "33.333"}}, *2 * [{"Splits": [{"Weight": 33.33}]}]),
        ("mesh", {"TLS": [{"Incoming": {"CipherSuites": "a"}}]}, *2 * [{"TLS": {"Incoming": {"CipherSuites": ["a"]}}}]),
        ("mesh", {"Meta": [], "HTTP": {}}, *2 * [{"HTTP": {}}]),
        ("proxy-defaults", {"Config": {"a": [1.0, None]}}, *2 * [{"Config": {"a": [1, None]}}]),
        ("mesh", {"Meta": {"a": None}}, *2 * [{"Meta": {"a": ""}}]),
        ("jwt-provider", {"Audiences": ["a", None]}, *2 * [{"Audiences": ["a", ""]}]),
        ("RouteTarget", {"RetryOnStatusCodes": [None, 500]}, *2 * [{"RetryOnStatusCodes": [0, 500]}]),
        ("HealthCheck", {"MaxFailures": 0, "MaxEjectionPercent": 0}, *2 * [{"MaxEjectionPercent": 0}]),
        (
            "Source",
            {"LegacyCreateTime": "2023-08-01T14:00:00.5+02:00"},
            {"LegacyCreateTime": "2023-08-01T12:00:00.5Z"},
            {"LegacyCreateTime": b"\x01\x00\x00\x00\x0e\xdcZ\xea\xc0\x1d\xcde\x00\xff\xff"},
        ),
    ],
)
def test_field_values_are_normalized_and_round_trip_through_snapshot_records(
    kind: str, given: dict[str, Any], shown: dict[str, Any], record: dict[str, Any]
) -> None:
    assert read(kind, given) == shown == read(kind, shown) == from_record(kind, {**record, "Later": 1})
    assert to_record(kind, shown) == record


def test_snapshot_conversion_tolerates_config_fields_stored_by_older_versions() -> None:
    assert to_record("service-router", {"Routes": [], "Meta": {"a": 1, "b": {}}, "Name": "web"}) == {"Name": "web"}
    assert to_record("control-plane-request-limit", {"Mode": "permissive"}) == {}
    time = "2023-08-01T12:00:00.5Z"
    assert from_record("Source", {"LegacyCreateTime": time.encode()}) == {"LegacyCreateTime": time}
