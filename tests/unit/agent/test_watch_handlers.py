"""HTTP handlers of watches send their requests as HTTP checks do, and keep their paths out of the log."""

import asyncio
import logging

import pytest

from pyconsul.agent.watches.handlers import handle
from pyconsul.agent.watches.plans import HttpHandler
from tests.unit.local.listening import listening

LOGGER = logging.getLogger("watch")


async def test_handler_url_is_escaped_and_its_credentials_yield_to_an_authorization_header(
    caplog: pytest.LogCaptureFixture,
) -> None:
    requests: list[bytes] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        requests.append(await reader.readuntil(b"null"))
        writer.write(b"HTTP/1.1 204 None\r\n\r\n")

    async with listening(serve) as port:
        handler = HttpHandler(
            f"http://u:p@:{port}/a b?c=%2F", headers=(("Authorization", "Bearer x"),), timeout_seconds=60
        )
        await handle(handler, b"null", 7, "/v1/kv/a", LOGGER)
    assert requests[0].startswith(b"POST /a%20b?c=%2F HTTP/1.1\r\n")
    assert requests[0].count(b"Authorization: ") == 1 and b"Bearer x" in requests[0]
    assert [record for record in caplog.records if record.levelno > logging.DEBUG] == []


async def test_http_handler_url_without_a_scheme_logs_a_clear_error(caplog: pytest.LogCaptureFixture) -> None:
    await handle(HttpHandler("127.0.0.1:9000/x"), b"null", 7, "/v1/kv/a", LOGGER)
    (record,) = caplog.records
    assert "must begin with http://" in vars(record)["pairs"]["error"] and record.exc_info is None


@pytest.mark.parametrize(
    "response",
    [
        b"",
        b"HTTP/1.1 200 OK\r\n\r\n",
        b"HTTP/1.1 404 Not Found\r\n\r\nCannot POST /push/Wq7%21?Wq7",
        b"HTTP/1.1 404 Not Found\r\n\r\nNo page /push/Wq7!",
        b"HTTP/1.1 307 Moved\r\nLocation: /push/Wq7%21/\r\n\r\n",
        b"HTTP/1.1 307 Moved\r\nLocation: ftp://host/push/Wq7%21\r\n\r\n",
    ],
    ids=["none", "success", "echo", "decoded echo", "endless redirects", "invalid redirect"],
)
async def test_the_log_has_a_webhooks_scheme_host_and_port_and_the_watched_path_but_not_its_own_path(
    caplog: pytest.LogCaptureFixture, response: bytes
) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"null")
        writer.write(response)

    caplog.set_level(logging.DEBUG, LOGGER.name)
    async with listening(serve) as port:
        await handle(HttpHandler(f"http://u:Wq7@127.0.0.1:{port}/push/Wq7%21?Wq7"), b"null", 7, "/v1/kv/a", LOGGER)
    (logged,) = (vars(record)["pairs"] for record in caplog.records)
    assert (logged["watch"], logged["watched"]) == (f"http://127.0.0.1:{port}", "/v1/kv/a")
    assert "Wq7" not in str(logged)
