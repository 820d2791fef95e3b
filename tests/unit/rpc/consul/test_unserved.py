"""What does not work with our servers is known before agents of Consul move to them."""

from __future__ import annotations

from pyconsul.rpc.consul.unsupported import KINDS, unsupported_feature


def test_unsupported_features_of_config_entries_are_named() -> None:
    assert [unsupported_feature({"Kind": kind}) for kind in KINDS] == ["API gateways get no routes", "", ""]
    assert "transparent" in unsupported_feature({"Kind": "service-defaults", "Mode": "transparent"})
    assert unsupported_feature({"Kind": "service-router", "Name": "web"}) == ""
