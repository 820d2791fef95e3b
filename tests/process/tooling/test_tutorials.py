"""The tutorials and how-to pages work as printed: each command and example prints what its page shows."""

import json
import queue
import re
import shutil
import socketserver
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from importlib.metadata import entry_points
from pathlib import Path

import dns.message
import dns.query
import dns.rrset
import pytest

import pyconsul
from pyconsul.testing import TestServer, isolation
from pyconsul.testing.processes import AddressBlock, wait_for
from tests.support.paths import ROOT
from tests.support.procedure import section
from tests.support.reader import Reader, blocks_in, has_examples
from tests.support.shown_output import is_shown
from tests.support.web_server import WebServer

DOCS = ROOT / "docs"
CLUSTER_UP = DOCS / "tutorial/cluster-up.md"
INSTALL = DOCS / "tutorial/install.md"
FIND_SERVICES = DOCS / "tutorial/find-services.md"
EXTERNAL_SERVICE = "Register an external service by its host name"
PAGES = [
    page
    for folder in ("tutorial", "how-to", "operate", "docker")
    for page in sorted((DOCS / folder).glob("*.md"))
    if has_examples(page.read_text(encoding="utf-8")) and page != CLUSTER_UP
]


@pytest.fixture(autouse=True)
def empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    isolation.replace(monkeypatch, {})
    # A page may run pytest. Its reader has no other plugins, which load slowly, and of which pytest-asyncio warns.
    others = [plugin.name for plugin in entry_points(group="pytest11") if plugin.name != "pyconsul"]
    monkeypatch.setenv("PYTEST_ADDOPTS", " ".join(f"-p no:{name}" for name in others))


@pytest.fixture
def address(monkeypatch: pytest.MonkeyPatch) -> Iterator[str]:
    """The address that stands for 127.0.0.1, whose ports may be in use."""
    with AddressBlock() as block:
        monkeypatch.setenv("CONSUL_HTTP_ADDR", f"{block.address(1)}:8500")
        yield block.address(1)


def text_of(page: Path, address: str, heading: str = "") -> str:
    """The page or one of its sections, with the addresses 127.0.0.x moved to the neighbours of ``address``."""
    text = page.read_text(encoding="utf-8")
    if heading:
        text = section(text, heading)
    if shutil.which("curl") is None and re.search(r"(?m)^\$ .*\bcurl ", text):
        pytest.skip("curl is not on this machine")
    return text.replace("127.0.0", address.rpartition(".")[0])


def reader_at(address: str, agent_flags: str = "") -> Reader:
    return Reader(agent_flags=f"-bind={address} -client={address} {agent_flags}")


def start_an_agent(reader: Reader, address: str) -> None:
    reader.follow(text_of(FIND_SERVICES, address, "Start an agent"), str(FIND_SERVICES))


@contextmanager
def serving(server: socketserver.BaseServer) -> Iterator[None]:
    with server:
        thread = threading.Thread(target=server.serve_forever, args=[0.05])
        thread.start()
        try:
            yield
        finally:
            server.shutdown()
            thread.join()


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.stem)
def test_the_examples_of_a_page_print_what_it_shows(page: Path, address: str) -> None:
    """A page must start its own agent, or link to the section that starts one."""
    text = text_of(page, address)
    with reader_at(address) as reader:
        if "find-services.md#start-an-agent" in text:
            start_an_agent(reader, address)
        reader.follow(text, str(page))


def test_the_examples_of_the_readme_print_what_it_shows(address: str) -> None:
    with reader_at(address) as reader:
        start_an_agent(reader, address)
        reader.follow(text_of(ROOT / "README.md", address), "README.md")


def test_the_single_server_has_its_key_after_a_restart(address: str) -> None:
    text = text_of(INSTALL, address, "Run a single server that keeps its data")
    start, put, get = re.findall(r"(?ms)^```console.*?^```$", text)
    for command in (put, get):
        with Reader() as reader:
            reader.follow(f"{start}\n{command}", str(INSTALL))


def function_of(page: str, name: str):
    """A function that the Python examples of a page define."""
    names = {"__name__": "__main__"}
    for block in blocks_in((DOCS / page).read_text(encoding="utf-8")):
        if block.kind == "python":
            exec(block.text, names)
    return names[name]


class OwnPort(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.wfile.write(f"HTTP/1.0 200 OK\r\n\r\n{self.server.server_port}".encode())


def test_the_example_that_calls_a_service_uses_all_instances_and_skips_a_dead_one(consul_server: TestServer) -> None:
    call = function_of("how-to/call-a-service.md", "call")
    first, second = (WebServer(("127.0.0.1", 0), OwnPort) for _ in range(2))
    for port in (first.server_port, second.server_port):
        consul_server.client.services.register("web", id=f"web-{port}", address="127.0.0.1", port=port)
    with serving(second):
        with serving(first):
            assert {int(call("web", "/")[1]) for _ in range(50)} == {first.server_port, second.server_port}
        assert {call("web", "/") for _ in range(50)} == {(200, str(second.server_port))}


def test_the_example_of_a_callback_gets_existing_changed_and_deleted_keys(consul_server: TestServer) -> None:
    on_change = function_of("how-to/react-to-changes.md", "on_change")
    client, calls = consul_server.client, queue.Queue()
    client.kv["app/workers"] = "4"
    with on_change(client, "app/", lambda *call: calls.put(call)):
        assert calls.get(timeout=30) == ("app/workers", None, b"4")
        client.kv["app/workers"] = "8"
        assert calls.get(timeout=30) == ("app/workers", b"4", b"8")
        del client.kv["app/workers"]
        assert calls.get(timeout=30) == ("app/workers", b"8", None)


class Recursor(socketserver.BaseRequestHandler):
    """Gives every name the same address."""

    def handle(self) -> None:
        data, sender = self.request
        response = dns.message.make_response(dns.message.from_wire(data), recursion_available=True)
        response.answer.append(dns.rrset.from_text(response.question[0].name, 60, "IN", "A", "192.0.2.7"))
        sender.sendto(response.to_wire(), self.client_address)


@pytest.mark.parametrize(
    ("has_recursor", "records"),
    [(False, ["CNAME db.example.com."]), (True, ["CNAME db.example.com.", "A 192.0.2.7"])],
)
def test_an_external_service_is_healthy_and_has_an_ip_address_only_with_a_recursor(
    address: str, has_recursor: bool, records: list[str]
) -> None:
    recursor = socketserver.UDPServer((address, 0), Recursor)
    flags = f"-recursor={address}:{recursor.server_address[1]}" if has_recursor else ""
    with serving(recursor), reader_at(address, flags) as reader, pyconsul.Client() as client:
        start_an_agent(reader, address)
        reader.follow(text_of(FIND_SERVICES, address, EXTERNAL_SERVICE), str(FIND_SERVICES))
        assert [(each.address, each.port) for each in client.services.find("db")] == [("db.example.com", 5432)]
        response = dns.query.udp(dns.message.make_query("db.service.consul", "A"), address, timeout=30, port=8600)
        assert [f"{each.rdtype.name} {each[0]}" for each in response.answer] == records


class GuardedHealth(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response_only(200 if self.headers["Authorization"] == "Bearer my-secret" else 401)
        self.end_headers()


@pytest.mark.parametrize(
    ("left_out", "status", "output"),
    [("", "passing", "200"), ("tls_skip_verify", "critical", "certificate"), ("header", "critical", "401")],
)
def test_the_check_of_a_guarded_endpoint_passes_only_with_both_of_its_settings(
    address: str, left_out: str, status: str, output: str
) -> None:
    text = text_of(FIND_SERVICES, address, "Check an endpoint with a self-signed certificate or a header")
    with reader_at(address) as reader, pyconsul.Client() as client:
        start_an_agent(reader, address)
        reader.follow(f"{text}\n```console\n$ pyconsul tls ca create\n…\n```", str(FIND_SERVICES))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain("consul-agent-ca.pem", "consul-agent-ca-key.pem")  # A CA's certificate is self-signed.
        endpoint = WebServer((address, 8443), GuardedHealth)
        endpoint.socket = context.wrap_socket(endpoint.socket, server_side=True)
        definition = json.loads(Path("api.json").read_text())
        definition["service"]["check"].pop(left_out, None)
        definition["service"]["check"]["interval"] = "1s"  # The first run comes at a random moment of the interval.
        Path("api.json").write_text(json.dumps(definition))

        def result() -> dict[str, str] | None:
            check = client.request("GET", "/v1/agent/checks").json()["service:api"]
            return check if check["Output"] else None

        with serving(endpoint):
            reader.follow("```console\n$ pyconsul services register api.json\n…\n```", str(FIND_SERVICES))
            check = wait_for("the check has run", result)
        assert check["Status"] == status and output in check["Output"]


@pytest.mark.gate
@pytest.mark.slow
def test_the_commands_of_the_tutorial_for_cluster_up_print_what_it_shows(own_network: list[str]) -> None:
    page = CLUSTER_UP.read_text(encoding="utf-8")
    assert has_examples(page)
    with Reader(own_network) as reader:
        reader.follow(page, str(CLUSTER_UP))


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("```console\n$ a=1\n$ echo $a\n1\n```", "```console\n$ a=2\n$ echo $a\n1\n```"),
        ("```console\n$ true\n```", "```console\n$ false\n```"),
        ("```console\n$ echo a\n…\n```", "```console\n$ echo a; false\n…\n```"),
        ("```python\nprint(1)\n```\n\n```text output\n1\n```", "```python\nprint(2)\n```\n\n```text output\n1\n```"),
        ("```python\na = 1\n```", "```python\nprint(1)\n```"),
        ("```python\nif True:\n    a = 1\n    b = 2\n```", "```python\nif True:\n    a = 1\n\n    b = 2\n```"),
        ("```python\nif True:\n    a = 1\n\nb = 2\n```", "```python\nif True:\n    a = 1\nb = 2\n```"),
        ("```python\na = [\n\n]\n```", "```python\na = [\n```"),
        ("```python\na = abs(1)\n```", "```python\nabs(1)\n```"),
        ("```text\n1\n```", "```text output\n1\n```"),
        (
            '```text title="f"\n1\n```\n```console\n$ cat f\n1\n```',
            '```text title="f"\n2\n```\n```console\n$ cat f\n1\n```',
        ),
    ],
)
def test_the_reader_accepts_a_right_example_and_refuses_a_wrong_one(right: str, wrong: str) -> None:
    with Reader() as reader:
        reader.follow(right, "right.md")
        with pytest.raises(AssertionError, match=r"wrong\.md"):
            reader.follow(wrong, "wrong.md")


@pytest.mark.parametrize(
    ("printed", "shown", "matches"),
    [
        ("a   b\n\nc", "a b\nc\n", True),
        ("id 17 made", "id … made", True),
        ("id 17\nmade", "id … made", False),
        ("a\nb\nc\nd", "a\n…\nd", True),
        ("a\nd", "a\n…\nd", True),
        ("a\nb", "a", False),
        ("a", "", False),
    ],
)
def test_an_ellipsis_stands_for_part_of_a_line_or_for_whole_lines(printed: str, shown: str, matches: bool) -> None:
    assert is_shown(printed, shown) == matches
