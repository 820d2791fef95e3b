"""What does not work with our servers is known before agents of Consul move to them."""

from __future__ import annotations

from pyconsul.rpc.consul.unserved import KINDS, unserved


def test_config_entries_tell() -> None:
    assert [unserved({"Kind": kind}) for kind in KINDS] == ["API gateways get no routes", "", ""]
    assert "transparent" in unserved({"Kind": "service-defaults", "Mode": "transparent"})
    assert unserved({"Kind": "service-router", "Name": "web"}) == ""
