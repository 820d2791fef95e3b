"""Datacenters far from each other, of which one is cut off while all are used: the others do not notice."""

import random
import threading
from contextlib import ExitStack
from functools import partial
from pathlib import Path

import pytest

from tests.kit.processes import AgentProcess, Response, agent_at, wait_for
from tests.support import history
from tests.support.load import last_reads, under_load
from tests.support.netns import in_namespace, reason_against
from tests.support.wan import TUN, LocalNetwork, WideNetwork

DELAY_S, LOSS = 0.04, 0.02
SECONDS_CUT_OFF = 12.0
"""Longer than a silent connection is kept, and until gossip has noticed."""
REASON = reason_against() if Path(TUN).exists() else f"there is no {TUN}"

pytestmark = [
    pytest.mark.timeout(400),
    pytest.mark.skipif(REASON is not None, reason=str(REASON)),
]


class Through:
    """An agent that is asked for another datacenter."""

    def __init__(self, agent: AgentProcess, datacenter: str) -> None:
        self.name = f"{datacenter} through {agent.name}"
        self._agent, self._datacenter = agent, datacenter

    def request(self, method: str, path: str, body: bytes = b"", timeout_s: float = 15.0) -> Response:
        mark = "&" if "?" in path else "?"
        return self._agent.request(method, f"{path}{mark}dc={self._datacenter}", body, timeout_s)


def found(agent: AgentProcess, datacenter: str) -> bool:
    return Through(agent, datacenter).request("GET", "/v1/kv/anything?consistent").status == 404


def servers(
    stack: ExitStack, folder: Path, site: LocalNetwork, datacenter: str, count: int, wan: str
) -> list[AgentProcess]:
    """``wan``: the address of a server of another datacenter, if there is one."""
    started: list[AgentProcess] = []
    for number in range(1, count + 1):
        host, address = site.new_host()
        agent = agent_at(f"{datacenter}-{number}", address, folder, prefix=in_namespace(host))
        first = started[0].address if started else address
        agent.arguments += [
            "-server", f"-bootstrap-expect={count}", f"-datacenter={datacenter}", f"-retry-join={first}",
            f"-retry-join-wan={wan or first}", "-retry-interval=1s", "-retry-interval-wan=1s",
        ]  # fmt: skip
        stack.callback(agent.show_log)
        stack.callback(agent.close)
        agent.start(wait=False)
        started.append(agent)
    return started


@pytest.mark.parametrize(
    "sizes",
    [
        pytest.param((3, 3), marks=pytest.mark.soak, id="two"),
        pytest.param((1, 3, 1), marks=pytest.mark.slow, id="three"),
    ],
)
def test_partitioning_one_datacenter_fails_no_local_request_in_the_other_datacenters(
    tmp_path: Path, sizes: tuple[int, ...]
) -> None:
    """dc2 is the one. Its keys are also read and written through all others."""
    chance = random.Random(1)
    with ExitStack() as stack:
        network = WideNetwork(stack, len(sizes), DELAY_S, LOSS)
        datacenters: dict[str, list[AgentProcess]] = {}
        for number, (site, size) in enumerate(zip(network.sites, sizes, strict=True), 1):
            wan = datacenters["dc1"][0].address if datacenters else ""
            datacenters[f"dc{number}"] = servers(stack, tmp_path, site, f"dc{number}", size, wan)
        everybody = [agent for agents in datacenters.values() for agent in agents]

        def all_reach_all() -> None:
            for agent in everybody:
                for name in datacenters:
                    wait_for(f"{agent.name} reaches {name}", partial(found, agent, name), 120)

        all_reach_all()
        far = [Through(agents[0], "dc2") for name, agents in datacenters.items() if name != "dc2"]
        ways = {**datacenters, "dc2": [*datacenters["dc2"], *far]}
        books = {name: history.Book() for name in ways}
        with ExitStack() as loads:
            for name, asked in ways.items():
                loads.enter_context(under_load(asked, books[name], chance, 3))
            wait_for("packets have been lost", lambda: network.lost > 20)
            network.cut_off = {1}
            began = books["dc2"].now()
            answer = far[0].request("GET", "/v1/kv/a", timeout_s=60)
            print(f"after {books['dc2'].now() - began:.1f} s: {answer.body.decode()}")
            assert answer.status == 500
            assert b"dc2" in answer.body
            datacenters["dc2"][0].kv_put("alone", b"1")
            assert len(sizes) == 2 or found(datacenters["dc1"][0], "dc3")
            threading.Event().wait(max(0.0, SECONDS_CUT_OFF - (books["dc2"].now() - began)))
            network.cut_off = set()
            all_reach_all()
        assert far[0].request("GET", "/v1/kv/alone?raw").body == b"1"
        print(f"packets: {network.carried} carried, {network.lost} lost")
        for name, book in books.items():
            last_reads([ways[name][0], ways[name][-1]], book)
            book.save(tmp_path / f"{name}.jsonl")
            counts = history.judge(history.load(tmp_path / f"{name}.jsonl"))
            print(f"{name}: {counts}")
            assert counts["answered"] and counts["locks held"]
            if name != "dc2":
                assert counts.get("without answer", 0) == 0, "a request of the own datacenter was not answered"
        for agent in everybody:
            assert "Traceback (most recent call last)" not in agent.log()
