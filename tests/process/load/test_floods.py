"""What clients may ask at its worst: it never keeps the event loop for long, costs no leader its office, and takes a
bounded amount of memory."""

import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.kit.processes import HTTP_PORT, Cluster, memory_bytes, wait_for
from tests.process.load.floods import BODY_MAX, FLOODS, Flooding, fill, floods_with_elections, get

SOME = ["small reads", "large values", "JSON of objects", "body that is no text", "query of escapes", "query of names"]
FLOOD_BYTES = 2_000_000
CONNECTIONS_MAX = 200
"""Of one client address, by default."""
CONNECTION_BYTES_MAX = 2 * 1024 * 1024
"""What one of them may make the agent hold (docs/threat-model.md)."""


@pytest.mark.gate
@pytest.mark.parametrize("name", SOME)
def test_a_request_flood_never_blocks_the_event_loop(name: str, one_server: Cluster) -> None:
    """The cluster's end judges the log."""
    agent = one_server.agents[0]
    agent.kv_put("small", b"x" * 100)
    with Flooding(agent.address, FLOODS[name]) as flooding:
        wait_for("much was asked", lambda: flooding.sent_bytes > FLOOD_BYTES)
        agent.kv_put("meanwhile", b"1")


@pytest.mark.slow
def test_no_flood_causes_a_change_of_leader(tmp_path: Path) -> None:
    """Something else may have kept the machine busy: a flood that costs it does so each time."""
    names = list(FLOODS)
    for attempt in range(3):
        names = floods_with_elections(tmp_path / str(attempt), names, 5.0) if names else []
    assert not names


@pytest.mark.slow
def test_largest_bodies_and_unread_responses_take_bounded_memory_per_connection(one_server: Cluster) -> None:
    """Half of the connections send all but the end of the largest body, the others ask for a long list and read
    nothing."""
    agent = one_server.agents[0]
    fill(agent)
    assert len(agent.request("GET", "/v1/kv/list/?recurse", timeout_s=60.0).body) > 20_000_000
    before = memory_bytes(agent)
    body = f"PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nContent-Length: {BODY_MAX}\r\n\r\n".encode() + b"x" * (BODY_MAX - 1)
    with ExitStack() as stack:
        for number in range(CONNECTIONS_MAX - 10):
            client = stack.enter_context(socket.create_connection((agent.address, HTTP_PORT), 60.0))
            client.sendall(body if number % 2 else get("/v1/kv/list/?recurse") * 10)
        agent.kv_put("meanwhile", b"1")
        sizes = [0]

        def is_steady() -> bool:
            sizes.append(memory_bytes(agent))
            return len(sizes) > 40 and max(sizes[-40:]) - sizes[-40] < 1_000_000

        wait_for("the agent has taken in what it takes", is_steady, 120.0)
        grown = max(sizes) - before
    print(f"{grown / 1024 / 1024:.0f} MiB more")
    assert grown < CONNECTIONS_MAX * CONNECTION_BYTES_MAX
