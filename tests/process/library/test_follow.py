"""Both clients and ``kv follow`` at a real agent that is restarted."""

import asyncio
import signal
import subprocess
import sys
from contextlib import aclosing
from pathlib import Path

import pytest

import pyconsul
from pyconsul.client.streams import StreamEvent
from pyconsul.client.txn import delete, put
from pyconsul.testing import cluster

WAIT_S = 60


def _changes(event: StreamEvent) -> list[tuple[str, bytes | None]]:
    return [(key, entry.value if entry else None) for key, entry in event.keys]


@pytest.mark.slow
def test_change_streams_miss_no_event_when_their_agent_is_restarted(tmp_path: Path) -> None:
    with cluster(1, tmp_path) as consul, pyconsul.Client(consul.url, retry_s=WAIT_S) as client:
        command = [sys.executable, "-m", "pyconsul_cli", "kv", "follow", f"-http-addr={consul.url}", "app/"]
        client.kv["app/a"] = "1"
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as follower:
            try:
                assert follower.stdout is not None
                events = client.follow("app/")
                snapshot, start = next(events), next(events)
                assert _changes(snapshot) == [("app/a", b"1")] and start.kind == "end-of-snapshot"
                assert follower.stdout.readline() == "0 put app/a 1\n"
                assert follower.stdout.readline().endswith(" end-of-snapshot\n")

                client.kv["app/a"] = "2"
                consul.leader.restart()
                client.kv["other"] = "x"
                client.transaction([put("app/b", "3"), delete("app/a")])
                first, second = next(events), next(events)
                assert _changes(first) == [("app/a", b"2")] and _changes(second) == [("app/b", b"3"), ("app/a", None)]

                async def later() -> list[StreamEvent]:
                    async with (
                        pyconsul.AsyncClient(consul.url) as twin,
                        aclosing(twin.follow("app/", index=start.index)) as found,
                    ):
                        return [await anext(found), await anext(found)]

                assert asyncio.run(later()) == [first, second]
                assert [follower.stdout.readline() for _ in range(3)] == [
                    f"{first.index} put app/a 2\n",
                    f"{second.index} put app/b 3\n",
                    f"{second.index} delete app/a\n",
                ]
                follower.send_signal(signal.SIGINT)
                out, err = follower.communicate(timeout=WAIT_S)
            finally:
                follower.kill()
        assert (follower.returncode, out) == (0, "")
        assert "Trying again" in err and "Connected to" in err.splitlines()[-1]

        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as follower:
            try:
                assert follower.stdout is not None and follower.stderr is not None
                assert follower.stdout.readline() == "0 put app/b 3\n"
                follower.stdout.readline()
                follower.stdout.close()  # as head does; no change follows
                assert (follower.wait(WAIT_S), follower.stderr.read()) == (141, "")
            finally:
                follower.kill()
