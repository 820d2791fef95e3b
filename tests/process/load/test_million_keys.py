"""What it costs to save and restore a million keys of 100 random bytes. Memory is judged, the times are printed."""

import http.client
import random
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import msgpack
import pytest

from pyconsul.state.archive.container import ArchiveWriter, Meta
from pyconsul.state.archive.kinds import KEY
from tests.kit.processes import CLOCK, HTTP_PORT, AgentProcess, memory_bytes, run_command, wait_for, whole_cluster
from tests.support.soak import scaled

pytestmark = pytest.mark.storage

KEYS = scaled(1_000_000, at_least=300_000)
"""With fewer keys, even a second copy of the state would stay below ``BEYOND_MB_MAX``."""
BEYOND_MB_MAX = 100
PROBE_EVERY_S = 0.002


def write_archive(path: Path) -> None:
    """As Consul has it."""
    pack, value = msgpack.Packer(use_bin_type=False).pack, random.Random(0).randbytes
    with tempfile.TemporaryFile() as state, path.open("wb") as file:
        state.write(pack({"LastIndex": KEYS}))
        for number in range(1, KEYS + 1):
            record = {"Key": f"k/{number:07}", "Value": value(100), "CreateIndex": number, "ModifyIndex": number}
            state.write(bytes((KEY,)) + pack(record))
        writer = ArchiveWriter(0)
        file.write(writer.begin(Meta(index=KEYS, size=state.tell())))
        state.seek(0)
        while piece := state.read(1 << 20):
            file.write(writer.write(piece))
        file.write(writer.end())


def ask(agent: AgentProcess, method: str, path: str, over: threading.Event, waits_ms: list[float]) -> None:
    """Sends a request after the other until it is over, and notes how long each took."""
    connection = http.client.HTTPConnection(agent.address, HTTP_PORT)
    while not over.wait(PROBE_EVERY_S):
        begun = CLOCK.monotonic()
        connection.request(method, path, body=b"x" if method == "PUT" else None)
        connection.getresponse().read()
        waits_ms.append((CLOCK.monotonic() - begun) * 1000)
    connection.close()


@contextmanager
def others_wait(agent: AgentProcess, what: str) -> Iterator[None]:
    """Prints how long reads and writes took at most meanwhile, and how long half of them."""
    waits_ms: dict[str, list[float]] = {"GET": [], "PUT": []}
    over = threading.Event()
    threads = [
        threading.Thread(target=ask, args=(agent, method, "/v1/kv/other", over, waits))
        for method, waits in waits_ms.items()
    ]
    for thread in threads:
        thread.start()
    begun = CLOCK.monotonic()
    try:
        yield
    finally:
        print(f"{what}: {CLOCK.monotonic() - begun:.1f} s")
        over.set()
        for thread in threads:
            thread.join()
    for method, waits in waits_ms.items():
        waits.sort()
        print(f"  {method} waited {waits[-1]:.1f} ms at most, half {waits[len(waits) // 2]:.1f} ms")


@pytest.mark.soak
@pytest.mark.timeout(1800)
def test_saving_and_restoring_many_keys_needs_little_memory_beyond_the_state(tmp_path: Path) -> None:
    archive, again = tmp_path / "a.snap", tmp_path / "again.snap"
    write_archive(archive)
    with whole_cluster(tmp_path, 1) as cluster:
        server = cluster.agents[0]
        client = cluster.start_client(2)
        # The second time, the old state has all that the new one has.
        for command, file in (("restore", archive), ("restore", archive), ("save", again)):
            with others_wait(server, command):
                done = run_command("snapshot", command, str(file), address=client.address, deadline_s=900)
                assert done.returncode == 0, done.stderr
        most = memory_bytes(server, "VmHWM") / 2**20
        server.restart()
        wait_for("the whole state", lambda: server.kv_get(f"k/{KEYS:07}", "consistent"), 300)
        state = memory_bytes(server) / 2**20
        print(f"the state: {state:.0f} MB; the most before: {most:.0f} MB")
        assert most - state <= BEYOND_MB_MAX
