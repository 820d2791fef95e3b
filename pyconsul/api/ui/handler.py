"""Serves the web UI, a single-page application.

Every path that is not a file returns ``index.html``, whose script routes by the URL, for example
``/ui/dc1/kv/docker/nodes/``. Only missing files below ``assets/`` are 404.
"""

import html
from urllib.parse import quote

from pyconsul.api.context import Api
from pyconsul.api.limits import may_write, parse_networks
from pyconsul.api.ui.files import INDEX, Asset, UiFiles
from pyconsul.api.ui.headers import IMMUTABLE, REVALIDATE, accepted_codings, content_type, security_head
from pyconsul.net.http.request import Request
from pyconsul.net.http.response import Response

ASSETS = "assets/"
ALLOW = b"Allow: GET,HEAD\r\n"
ACCESS_PLACEHOLDER = b'data-access=""'
NODE_PLACEHOLDER = b'data-node=""'


class UiHandler:
    """The ``WebUi`` (api/app.py) that serves these files below ``path``. ``by_token`` says whether ACLs are enabled."""

    def __init__(self, files: UiFiles, path: str, api: Api, by_token: bool) -> None:
        self.path = path.encode()
        self._files = files
        self._api = api
        self._by_token = by_token

    def serve(self, request: Request, rest: bytes) -> Response:
        if request.method not in (b"GET", b"HEAD"):
            return Response(405, b"", ALLOW)
        name = rest.decode("utf-8", "replace")
        if name == INDEX:
            return Response(301, b"", b"Location: %b\r\n" % quote(self.path).encode())
        asset = self._files.find(name)
        if asset is None:
            if name.startswith(ASSETS):
                return Response(404)
            name = INDEX
            asset = self._files.find(name)
            if asset is None:
                return Response(404)
        if name in ("", INDEX):
            page = asset.body.replace(ACCESS_PLACEHOLDER, b'data-access="%b"' % self._access(request))
            # The node name is not a secret: even the "Permission denied" error of /v1/agent/self contains it.
            node = html.escape(self._api.backend.node_name).encode()
            asset = Asset(page.replace(NODE_PLACEHOLDER, b'data-node="%b"' % node))
        return self._serve(request, name or INDEX, asset)

    def _access(self, request: Request) -> bytes:
        """Returns the client's access mode: ``read-only``, ``by-token`` or ``open``.

        The mode is embedded in ``index.html``, so that the UI offers no action that would be rejected.
        """
        if not may_write(parse_networks(self._api.config.http.allow_write_http_from), request.peer):
            return b"read-only"
        return b"by-token" if self._by_token else b"open"

    def _serve(self, request: Request, name: str, asset: Asset) -> Response:
        accepted = accepted_codings(request.headers.get(b"accept-encoding"))
        coding = next((each for each in accepted if each in asset.coded), "")
        # Each content coding needs its own ETag (RFC 9110, section 8.8.3.3).
        etag = f'{asset.etag[:-1]}-{coding}"' if coding else asset.etag
        head = [
            b"Vary: Accept-Encoding\r\n",
            security_head({name.lower() for name in self._api.config.http.response_headers}),
            IMMUTABLE if asset.hashed else REVALIDATE,
            f"ETag: {etag}\r\n".encode(),
        ]
        if _matches(request.headers.get(b"if-none-match"), etag):
            return Response(304, b"", b"".join(head))
        head.append(content_type(name))
        if coding:
            head.append(f"Content-Encoding: {coding}\r\n".encode())
            return Response(200, asset.coded[coding], b"".join(head))
        return Response(200, asset.body, b"".join(head))


def _matches(if_none_match: bytes | None, etag: str) -> bool:
    if if_none_match is None:
        return False
    tags = [tag.strip().removeprefix("W/") for tag in set(if_none_match.decode("latin-1").split(","))]
    return etag in tags or "*" in tags
