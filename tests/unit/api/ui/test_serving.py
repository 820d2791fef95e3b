"""How the web page is served: bookmarks, files, caching, compression, security headers, content path."""

import gzip
from pathlib import Path
from typing import Any

import pytest

from pyconsul.api.app import App
from pyconsul.api.ui.files import DIST, BuiltFiles, FolderFiles, UiFiles
from pyconsul.api.ui.handler import UiHandler
from pyconsul.api.ui.headers import SECURITY_HEADERS, accepted_codings
from pyconsul.errors import ConfigError
from pyconsul.testing.config import agent_config
from tests.kit.memory import MemoryAgent

PAGE = b'<!doctype html><html data-datacenter="" data-access=""><script src="/ui/assets/app-1.js"></script></html>'
SCRIPT = b"console.log(1);" * 200


class Answer:
    def __init__(self, wire: bytes) -> None:
        head, _, self.body = wire.partition(b"\r\n\r\n")
        first, *lines = head.decode().split("\r\n")
        self.status = int(first.split()[1])
        self.lines = [line.split(": ", 1) for line in lines]
        self.headers = {name.lower(): value for name, value in self.lines}


def serving(files: UiFiles, content_path: str = "/ui/", by_token: bool = False, **settings: Any) -> MemoryAgent:
    agent = MemoryAgent(agent_config(**{"ui_config": {"enabled": True}, **settings}))
    agent.app = App(agent.api, ui=UiHandler(files, content_path, agent.api, by_token))
    return agent


def browse(agent: MemoryAgent, target: str, method: str = "GET", peer: str = "", **headers: str) -> Answer:
    """The web UI is served at once, so there is nothing to await."""
    sent = {name.replace("_", "-"): value for name, value in headers.items()}
    request = agent.request(method, target, headers=sent, peer=peer)
    response: Any = agent.app.handle(request)
    return Answer(agent.app.encoder.encode(request, response, True))


@pytest.fixture
def dist(tmp_path: Path) -> Path:
    (tmp_path / "assets").mkdir()
    (tmp_path / "index.html").write_bytes(PAGE)
    (tmp_path / "assets" / "app-1.js").write_bytes(SCRIPT)
    (tmp_path / "assets" / "app-1.js.gz").write_bytes(gzip.compress(SCRIPT))
    (tmp_path / "assets" / "app-1.js.br").write_bytes(b"as brotli")
    return tmp_path


@pytest.fixture
async def agent(dist: Path) -> MemoryAgent:
    return serving(BuiltFiles("/ui/", "dc1", dist))


@pytest.mark.parametrize(
    "path",
    ["/ui/", "/ui/dc1/kv/docker/nodes/", "/ui/dc1/kv/docker/nodes", "/ui/dc1/kv/a//b/edit", "/ui/dc1/overview?x=1"],
)
async def test_every_deep_link_serves_index_html(agent: MemoryAgent, path: str) -> None:
    answer = browse(agent, path)
    assert (answer.status, answer.headers["content-type"]) == (200, "text/html; charset=utf-8")
    assert b'data-datacenter="dc1"' in answer.body
    assert answer.headers["cache-control"] == "no-cache"


async def test_index_html_embeds_whether_the_client_has_write_access(dist: Path) -> None:
    files = BuiltFiles("/ui/", "dc1", dist)
    assert b'data-access="open"' in browse(serving(files), "/ui/").body
    assert b'data-access="by-token"' in browse(serving(files, by_token=True), "/ui/").body
    some = serving(files, http_config={"allow_write_http_from": ["192.0.2.0/24"]})
    inside, outside = (browse(some, "/ui/dc1/kv", peer=peer) for peer in ("192.0.2.7", "198.51.100.7"))
    assert b'data-access="open"' in inside.body
    assert b'data-access="read-only"' in outside.body
    assert inside.headers["etag"] != outside.headers["etag"]


async def test_entry_paths_redirect_and_missing_files_give_404(agent: MemoryAgent) -> None:
    assert (browse(agent, "/").status, browse(agent, "/").headers["location"]) == (301, "/ui/")
    assert (browse(agent, "/ui").status, browse(agent, "/ui").headers["location"]) == (301, "/ui/")
    assert (browse(agent, "/ui/index.html").status, browse(agent, "/ui/index.html").headers["location"]) == (
        301,
        "/ui/",
    )
    assert browse(agent, "/ui/assets/other.js").status == 404
    assert browse(agent, "/ui/", "POST").status == 405
    assert browse(agent, "/favicon.ico").status == 404
    assert browse(agent, "/robots.txt").body == b"User-agent: *\nDisallow: /\n"


async def test_ui_paths_give_404_when_the_ui_is_disabled(dist: Path) -> None:
    agent = serving(BuiltFiles("/ui/", "dc1", dist), ui_config={"enabled": False})
    assert browse(agent, "/").body.startswith(b"Consul Agent")
    for path in ("/ui", "/ui/", "/ui/dc1/kv", "/robots.txt", "/ui/assets/app-1.js"):
        assert browse(agent, path).status == 404, path


async def test_precompressed_assets_are_chosen_by_accept_encoding(agent: MemoryAgent) -> None:
    path = "/ui/assets/app-1.js"
    plain, zipped, smaller = (
        browse(agent, path, accept_encoding=each) for each in ("identity", "gzip", "gzip, deflate, br")
    )
    assert plain.body == SCRIPT and "content-encoding" not in plain.headers
    assert gzip.decompress(zipped.body) == SCRIPT and zipped.headers["content-encoding"] == "gzip"
    assert smaller.body == b"as brotli" and smaller.headers["content-encoding"] == "br"
    assert browse(agent, path, accept_encoding="br;q=0, gzip;q=0").body == SCRIPT
    assert len({answer.headers["etag"] for answer in (plain, zipped, smaller)}) == 3
    assert browse(agent, path, accept_encoding="gzip", if_none_match=zipped.headers["etag"]).status == 304
    for answer in (plain, zipped, smaller):
        assert answer.headers["vary"] == "Accept-Encoding"
        assert answer.headers["cache-control"] == "public, max-age=31536000, immutable"
        assert int(answer.headers["content-length"]) == len(answer.body)
    head = browse(agent, path, "HEAD")
    assert head.body == b"" and int(head.headers["content-length"]) == len(SCRIPT)


async def test_a_request_with_a_matching_etag_gets_304(agent: MemoryAgent) -> None:
    etag = browse(agent, "/ui/").headers["etag"]
    again = browse(agent, "/ui/dc1/nodes", if_none_match=f'"other", W/{etag}')
    assert (again.status, again.body) == (304, b"")
    assert "content-length" not in again.headers  # that of the page, if any
    assert browse(agent, "/ui/", if_none_match='"other"').status == 200


async def test_ui_responses_have_security_headers_that_configured_headers_can_override(
    agent: MemoryAgent, dist: Path
) -> None:
    for path in ("/ui/", "/ui/assets/app-1.js", "/ui/dc1/services"):
        headers = browse(agent, path).headers
        for name, value in SECURITY_HEADERS.items():
            assert headers[name.lower()] == value
    assert "unsafe" not in SECURITY_HEADERS["Content-Security-Policy"]
    own = serving(
        BuiltFiles("/ui/", "dc1", dist),
        http_config={"response_headers": {"X-Frame-Options": "SAMEORIGIN", "X-Other": "1"}},
    )
    lines = browse(own, "/ui/").lines
    assert [value for name, value in lines if name.lower() == "x-frame-options"] == ["SAMEORIGIN"]
    assert [value for name, value in lines if name.lower() == "x-content-type-options"] == ["nosniff"]


async def test_the_web_ui_is_served_at_the_configured_content_path(dist: Path) -> None:
    agent = serving(BuiltFiles("/c/page/", 'a"b', dist), "/c/page/")
    assert browse(agent, "/").headers["location"] == "/c/page/"
    page = browse(agent, "/c/page/dc1/kv/x")
    assert b'src="/c/page/assets/app-1.js"' in page.body
    assert b'data-datacenter="a&quot;b"' in page.body
    assert browse(agent, "/ui/").status == 404
    assert browse(agent, "/c/page/assets/app-1.js").status == 200


async def test_a_ui_at_the_root_path_does_not_shadow_the_api(dist: Path) -> None:
    agent = serving(BuiltFiles("/", "dc1", dist), "/")
    assert browse(agent, "/dc1/nodes").status == 200
    assert browse(agent, "/v1/status/leader").headers["content-type"] == "application/json"


async def test_a_custom_ui_directory_is_served(dist: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    secret = tmp_path_factory.mktemp("elsewhere") / "secret"
    secret.write_text("secret")
    (dist / "link").symlink_to(secret)
    agent = serving(FolderFiles(dist))
    assert browse(agent, "/ui/").body == PAGE.replace(b'data-access=""', b'data-access="open"')
    assert browse(agent, "/ui/assets/app-1.js").body == SCRIPT
    assert browse(agent, "/ui/assets/app-1.js").headers["cache-control"] == "no-cache"
    for path in ("/ui/link", "/ui/../../etc/passwd", "/ui/%2e%2e/%2e%2e/etc/passwd", f"/ui/{secret}"):
        assert b"secret" not in browse(agent, path).body and b"root:" not in browse(agent, path).body, path
    (dist / "index.html").unlink()
    assert browse(agent, "/ui/").status == 404


def test_a_missing_ui_build_is_reported(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="not part of this installation"):
        BuiltFiles("/ui/", "dc1", tmp_path)


async def test_the_packaged_ui_has_all_its_assets_and_fits_the_size_budget() -> None:
    agent = serving(BuiltFiles("/ui/", "dc1"))
    page = browse(agent, "/ui/").body.decode()
    names = [part.split('"')[0] for part in page.split('="/ui/')[1:]]
    names = [name for name in names if name.startswith("assets/")]
    assert len(names) == 3
    total = 0
    for name in names:
        answer = browse(agent, f"/ui/{name}", accept_encoding="gzip")
        assert answer.status == 200 and answer.headers["content-encoding"] == "gzip", name
        assert gzip.decompress(answer.body) == (DIST / name).read_bytes()
        total += len(answer.body)
    assert total <= 132_000
    assert "<script>" not in page and "style=" not in page and "{{" not in page
    assert b"Preact" in (DIST / "licenses.txt").read_bytes() or b"preact" in (DIST / "licenses.txt").read_bytes()


def test_accept_encoding_parsing_ignores_case_and_drops_codings_with_quality_zero() -> None:
    assert accepted_codings(None) == []
    assert accepted_codings(b"gzip, br") == ["br", "gzip"]
    assert accepted_codings(b"gzip;q=1.0, br;q=0.0") == ["gzip"]
    assert accepted_codings(b"GZIP ; q=0.5") == ["gzip"]
