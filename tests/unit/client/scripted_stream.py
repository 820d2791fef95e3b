"""An agent whose responses to ``/v1/stream`` are given, one for each connection."""

import json
import socketserver
import threading
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n"
END = b"0\r\n\r\n"
WAIT_S = 30.0


class Open(bytes):
    """A response after which the agent is silent until the client hangs up."""


def body(*parts: bytes) -> bytes:
    """The beginning of a stream."""
    return HEAD + b"".join(b"%x\r\n%b\r\n" % (len(part), part) for part in parts)


def refusal(status: int, text: bytes) -> bytes:
    return b"HTTP/1.1 %d X\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%b" % (status, len(text), text)


def event(kind: str, index: int | None, **data: Any) -> bytes:
    number = "" if index is None else f"id: {index}\n"
    return f"event: {kind}\n{number}data: {json.dumps(data)}\n\n".encode()


def put(key: str, value: bytes, index: int = 1) -> dict[str, Any]:
    return {"Op": "put", "KV": {"Key": key, "Value": b64encode(value).decode() or None, "ModifyIndex": index}}


def change(index: int) -> bytes:
    return event("change", index, Index=index, Changes=[put("a", b"%d" % index, index)])


class ScriptedAgent:
    """``requests``: the target and the headers of each. ``hung_up``: set when a client closes an ``Open`` response."""

    def __init__(self, responses: list[bytes]) -> None:
        self.responses = responses
        self.requests: list[tuple[str, dict[str, str]]] = []
        self.hung_up = threading.Event()
        self.address = ""

    @property
    def last_ids(self) -> list[str | None]:
        return [headers.get("last-event-id") for _, headers in self.requests]


@contextmanager
def scripted_agent(*responses: bytes, socket_path: str = "") -> Iterator[ScriptedAgent]:
    """After the last response, it refuses with 400."""
    agent = ScriptedAgent(list(responses))

    class Handler(socketserver.StreamRequestHandler):
        timeout = WAIT_S

        def handle(self) -> None:
            first, *lines = iter(lambda: self.rfile.readline().decode().strip(), "")
            headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
            agent.requests.append((first.split()[1], headers))
            response = agent.responses.pop(0) if agent.responses else refusal(400, b"the script has ended")
            with suppress(ConnectionError):
                self.wfile.write(response)
                if isinstance(response, Open):
                    self.rfile.read()
            if isinstance(response, Open):
                agent.hung_up.set()

    server: socketserver.TCPServer
    if socket_path:
        server = socketserver.ThreadingUnixStreamServer(socket_path, Handler)
        agent.address = f"unix://{socket_path}"
    else:
        server = socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler)
        agent.address = f"127.0.0.1:{server.server_address[1]}"
    thread = threading.Thread(target=server.serve_forever, args=(0.002,))
    thread.start()
    try:
        yield agent
    finally:
        server.shutdown()
        server.server_close()
        thread.join()
