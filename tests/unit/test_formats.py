from __future__ import annotations

import pytest

from pyconsul.formats import FORMAT, RELEASES, format_of
from pyconsul.server.tags import client_tags, parse_server, server_tags
from pyconsul.version import VERSION

pytestmark = pytest.mark.storage


def test_every_agent_states_its_format_and_version() -> None:
    server = server_tags("id", "dc1", 8300, False, 3, None)
    client = client_tags("id", "dc1", 0)
    assert format_of(server) == format_of(client) == FORMAT == max(RELEASES)
    assert server["pyconsul"] == client["pyconsul"] == VERSION
    info = parse_server("a", "127.0.0.1", 1, server)
    assert info is not None and info.format == FORMAT


@pytest.mark.parametrize(("tags", "number"), [({}, None), ({"format": "x"}, None), ({"format": "12"}, 12)])
def test_a_member_may_state_no_format_or_a_newer_one(tags: dict[str, str], number: int | None) -> None:
    assert format_of(tags) == number
