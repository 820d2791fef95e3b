import pytest

from pyconsul.formats import FORMAT, RELEASES, format_of
from pyconsul.server.tags import client_tags, parse_server, server_tags
from pyconsul.version import VERSION

pytestmark = pytest.mark.storage


def test_gossip_tags_of_servers_and_clients_carry_the_data_format_and_version() -> None:
    server = server_tags("id", "dc1", 8300, False, 3, None)
    client = client_tags("id", "dc1", 0)
    assert max(RELEASES) == FORMAT, f"in pyconsul/formats.py, format {FORMAT} must have the last line of RELEASES"
    assert format_of(server) == format_of(client) == FORMAT
    assert server["pyconsul"] == client["pyconsul"] == VERSION
    info = parse_server("a", "127.0.0.1", 1, server)
    assert info is not None and info.format == FORMAT


@pytest.mark.parametrize(("tags", "number"), [({}, None), ({"format": "x"}, None), ({"format": "12"}, 12)])
def test_format_of_gives_none_for_a_missing_or_invalid_tag_and_accepts_a_newer_format(
    tags: dict[str, str], number: int | None
) -> None:
    assert format_of(tags) == number
