"""Checks that the agent carries out itself."""

import asyncio
import logging
from collections.abc import AsyncIterator
from unittest.mock import AsyncMock

import pytest

from pyconsul.codec.duration import SECOND
from pyconsul.local.check_runner import CheckRunner, Probe, StatusThreshold
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING
from tests.support.seeds import seeded_random
from tests.unit.local.listening import Serve, listening


def answering(head: bytes, body: bytes = b"", seen: list[bytes] | None = None) -> Serve:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        request = await reader.readuntil(b"\r\n\r\n")
        if seen is not None:
            seen.append(request)
        writer.write(b"HTTP/1.1 %b\r\nContent-Length: %d\r\n\r\n%b" % (head, len(body), body))
        await writer.drain()

    return serve


async def nothing(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.read()


@pytest.fixture
async def runner() -> AsyncIterator[CheckRunner]:
    made = CheckRunner(ignored, seeded_random(1), logging.getLogger("agent"))
    yield made
    await made.close()


async def ignored(check_id: str, status: str, output: str) -> None:
    raise AssertionError("no check was followed")


@pytest.mark.parametrize(
    ("head", "status"),
    [(b"200 OK", PASSING), (b"204 No Content", PASSING), (b"429 Too Many Requests", WARNING), (b"500 Oh", CRITICAL)],
)
async def test_the_http_status_decides_the_status_and_output_of_the_check(
    runner: CheckRunner, head: bytes, status: str
) -> None:
    async with listening(answering(head)) as port:
        url = f"http://127.0.0.1:{port}/health"
        result = await runner.once(CheckDefinition(http=f"{url}?token=secret"))
    assert result == (status, f"HTTP GET {url}?***: {head.decode()} Output: ")


@pytest.mark.parametrize("head", [b"503 Hors service, r\xe9essayez", b"500 \xed\xa0\x80"])
async def test_bytes_that_are_no_utf_8_are_replaced_in_the_output(runner: CheckRunner, head: bytes) -> None:
    async with listening(answering(head)) as port:
        status, output = await runner.once(CheckDefinition(http=f"http://127.0.0.1:{port}/"))
    assert status == CRITICAL and "\ufffd" in output.encode().decode()


async def test_an_http_check_follows_redirects_unless_it_is_told_not_to(runner: CheckRunner) -> None:
    async with listening(answering(b"200 OK")) as there:
        found = f"302 Found\r\nLocation: http://127.0.0.1:{there}/".encode()
        async with listening(answering(found)) as here:
            url = f"http://127.0.0.1:{here}/"
            assert (await runner.once(CheckDefinition(http=url)))[0] == PASSING
            told = await runner.once(CheckDefinition(http=url, disable_redirects=True))
    assert told == (CRITICAL, f"HTTP GET {url}: 302 Found Output: ")


@pytest.mark.parametrize("location", ["/again?token=secret", "ftp://host/?token=secret"])
async def test_the_error_of_a_redirect_does_not_show_the_query_of_its_url(runner: CheckRunner, location: str) -> None:
    async with listening(answering(f"302 Found\r\nLocation: {location}".encode())) as port:
        status, output = await runner.once(CheckDefinition(http=f"http://127.0.0.1:{port}/?token=secret"))
    assert status == CRITICAL and "?***" in output and "secret" not in output


async def test_an_http_check_sends_the_configured_request(runner: CheckRunner) -> None:
    seen: list[bytes] = []
    async with listening(answering(b"200 OK", b"0123456789", seen)) as port:
        definition = CheckDefinition(
            http=f"http://127.0.0.1:{port}/a", method="PUT", header={"X-A": ["1", "2"], "accept": ["x/y"]}, body="b",
            output_max_bytes=4,
        )  # fmt: skip
        status, output = await runner.once(definition)
    assert status == PASSING and output.endswith("Output: 6789"), "the end of the body is shown"
    lines = seen[0].decode().split("\r\n")
    assert lines[0] == "PUT /a HTTP/1.1"
    assert "User-Agent: Consul Health Check" in lines and "X-A: 1" in lines and "X-A: 2" in lines
    assert [line for line in lines if line.lower().startswith("accept:")] == ["accept: x/y"]


@pytest.mark.virtual_time
async def test_an_http_check_is_critical_after_a_refusal_or_a_timeout(runner: CheckRunner) -> None:
    async with listening(nothing) as port:
        url = f"http://127.0.0.1:{port}/"
        late = await runner.once(CheckDefinition(http=url, timeout_ns=SECOND // 20))
    assert late == (
        CRITICAL,
        f'Get "{url}": context deadline exceeded (Client.Timeout exceeded while awaiting headers)',
    )
    status, output = await runner.once(CheckDefinition(http=url))
    assert status == CRITICAL and output == f'Get "{url}": dial tcp 127.0.0.1:{port}: connect: connection refused'
    status, output = await runner.once(CheckDefinition(http="no url"))
    assert status == CRITICAL and output.startswith('Get "no url": ')


async def test_a_tcp_check_passes_only_if_it_can_connect(runner: CheckRunner) -> None:
    async with listening(nothing) as port:
        address = f"127.0.0.1:{port}"
        assert await runner.once(CheckDefinition(tcp=address)) == (PASSING, f"TCP connect {address}: Success")
    refused = await runner.once(CheckDefinition(tcp=address))
    assert refused == (CRITICAL, f"dial tcp {address}: connect: connection refused")
    assert (await runner.once(CheckDefinition(tcp="no port")))[0] == CRITICAL


@pytest.mark.parametrize("kind", ["tcp", "udp", "grpc", "h2ping"])
async def test_a_host_name_that_cannot_exist_is_critical(runner: CheckRunner, kind: str) -> None:
    for host in ("web..internal", "x" * 64):
        status, output = await runner.once(CheckDefinition(**{kind: f"{host}:80"}))  # type: ignore[arg-type]
        assert status == CRITICAL and "no such host" in output


@pytest.mark.parametrize(
    ("success", "warning", "critical", "results", "counting"),
    [
        (0, 0, 0, "pcp", "pcp"),
        (0, 0, 2, "ccpccc", "ccp-cc"),
        (2, 0, 0, "pcppwp", "pc-pwp"),
        (3, 0, 3, "ppcpccc", "pp----c"),
        (0, 2, 4, "cpccccc", "cp-wwcc"),
    ],
)
def test_check_status_changes_only_after_the_configured_number_of_successes_or_failures(
    success: int, warning: int, critical: int, results: str, counting: str
) -> None:
    words = {"p": PASSING, "w": WARNING, "c": CRITICAL}
    threshold = StatusThreshold(
        CheckDefinition(
            success_before_passing=success, failures_before_warning=warning, failures_before_critical=critical
        )
    )
    assert "".join((threshold.update(words[each]) or "-")[0] for each in results) == counting


class Soon:
    """The first run is at once."""

    def uniform(self, a: float, b: float) -> float:
        return a


@pytest.mark.virtual_time
@pytest.mark.parametrize(("text", "cause"), [("what is this?", "what is this?"), ("", "ValueError")])
async def test_an_unforeseen_error_is_critical_and_the_check_goes_on(caplog, text, cause) -> None:
    results: asyncio.Queue[tuple[str, str, str]] = asyncio.Queue()

    async def report(check_id: str, status: str, output: str, is_early: bool) -> None:
        results.put_nowait((check_id, status, output))
        raise ZeroDivisionError

    async def broken(definition: CheckDefinition, timeout_s: float) -> tuple[str, str]:
        raise ValueError(text)

    runner = CheckRunner(report, Soon(), logging.getLogger("agent"), {"tcp": Probe(broken)})  # type: ignore[arg-type]
    runner.follow("t", CheckDefinition(check_id="t", tcp="a:1", interval_ns=1))
    for _ in range(2):
        assert await asyncio.wait_for(results.get(), 20) == ("t", CRITICAL, f"cannot run this check: {cause}")
    await runner.close()
    assert caplog.records[0].message == "failed to take the result of a check"


async def test_runner_restarts_a_check_only_when_its_definition_changes() -> None:
    results: asyncio.Queue[tuple[str, str, str]] = asyncio.Queue()

    async def report(check_id: str, status: str, output: str, is_early: bool) -> None:
        results.put_nowait((check_id, status, output))

    runner = CheckRunner(report, Soon(), logging.getLogger("agent"))  # type: ignore[arg-type]
    async with listening(nothing) as port:
        definition = CheckDefinition(check_id="t", tcp=f"127.0.0.1:{port}", interval_ns=3600 * SECOND)
        runner.follow("t", definition)
        runner.follow("ttl", TTL)
        assert (await asyncio.wait_for(results.get(), 20))[:2] == ("t", PASSING)
        runner.follow("t", definition)
        other = CheckDefinition(check_id="t", tcp="127.0.0.1:1", interval_ns=3600 * SECOND)
        runner.follow("t", other)
        assert (await asyncio.wait_for(results.get(), 20))[:2] == ("t", CRITICAL)
        runner.follow("t", None)
        runner.follow("ttl", None)
        assert results.empty()
    await runner.close()


@pytest.mark.virtual_time
async def test_a_check_that_is_registered_anew_keeps_its_schedule_and_runs_the_new_definition() -> None:
    """By its identity, a script knows that it need not wait for what an earlier run has left behind."""
    probe = AsyncMock(return_value=(PASSING, ""))
    runner = CheckRunner(AsyncMock(), Soon(), logging.getLogger("agent"), {"tcp": Probe(probe)})
    first, second = (CheckDefinition(check_id="t", tcp="a:1", interval_ns=10 * SECOND) for _ in range(2))
    for definition in (first, second):
        runner.follow("t", definition)
        await asyncio.sleep(6)
    await runner.close()
    assert [id(call.args[0]) for call in probe.await_args_list] == [id(first), id(second)]


TTL = CheckDefinition(check_id="x", ttl_ns=SECOND)
