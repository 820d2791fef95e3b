"""Three copies of docs/examples/service.py, each at a client agent of three servers with ACLs, under a nemesis."""

import math
import random
import signal
import sys
import threading
import time
from contextlib import ExitStack, contextmanager
from itertools import combinations
from typing import NamedTuple

import pyconsul
from tests.kit.processes import (
    MANAGEMENT,
    AddressBlock,
    acl_flags,
    agent_at,
    call_api,
    closing_agents,
    request,
    running,
    wait_for,
)
from tests.support.paths import ROOT

PROGRAM = ROOT / "docs" / "examples" / "service.py"
TTL_SECONDS = LOCK_DELAY_SECONDS = 10.0
RECOVERY_SECONDS = 2 * TTL_SECONDS + LOCK_DELAY_SECONDS + 5
SYNC_SECONDS = 180.0
"""After a failed sync, an agent may leave its services to the next full one."""
RULES = """
key_prefix "shop/" { policy = "write" }
service "shop" { policy = "write" }
session_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }
"""


class Term(NamedTuple):
    began: float
    ended: float
    token: int
    copy: Copy


class Copy:
    def __init__(self, stack, agent, others, token):
        self.name, self.agent = f"shop-{agent.name}", agent
        self.log = agent.folder / f"{self.name}.log"
        addresses = [each.http_url for each in (agent, *others)]
        command = ["env", f"CONSUL_HTTP_TOKEN={token}", sys.executable, PROGRAM, self.name, *addresses]
        self.process = stack.enter_context(running(command, self.log))

    def lines(self, word):
        if self.process.poll():
            raise RuntimeError(f"{self.name} has failed:\n{self.log.read_text()}")
        return [line.split()[1:] for line in self.log.read_text().split("\n")[:-1] if line.startswith(word)]

    def terms(self):
        began, ended = self.lines("leading"), dict(self.lines("stopped"))
        return [Term(float(at), float(ended.get(token, math.inf)), int(token), self) for token, at in began]

    def known(self):
        [(host, port)] = wait_for(f"{self.name} listens", lambda: self.lines("listening"))
        return request(host, "GET", "/", port=int(port)).json()


class Nemesis:
    """Each fault returns when it is healed."""

    def __init__(self, servers, copies, client):
        self.servers, self.copies, self.client = servers, copies, client
        self.paused_tokens = set()
        self.random = random.Random(1)

    def terms(self):
        return sorted(term for copy in self.copies for term in copy.terms())

    def open_terms(self):
        return [term for term in self.terms() if term.ended == math.inf]

    def leading(self):
        return wait_for("one leads", self.open_terms)[-1]

    def last_at_random(self):
        threading.Event().wait(self.random.uniform(0, 3 * TTL_SECONDS))

    def restart_agents(self):
        """They leave, which invalidates the sessions. The leader's forgets its service, too."""
        own = self.leading().copy.agent
        agents = [own, next(copy.agent for copy in self.copies if copy.agent is not own)]
        for agent in agents:
            agent.signal(signal.SIGTERM)
        for agent in agents:
            agent.wait_exit()
        own.data_dir.rename(own.folder / f"lost-{time.monotonic()}")
        for agent in agents:
            agent.start()

    def kill_agent(self):
        agent = self.leading().copy.agent
        agent.kill9()
        self.last_at_random()
        agent.start()

    def pause_agent(self):
        agent = self.leading().copy.agent
        agent.pause()
        self.last_at_random()
        agent.resume()

    def pause_leader(self):
        term = self.leading()
        self.paused_tokens.add(term.token)
        term.copy.process.send_signal(signal.SIGSTOP)
        try:
            wait_for("another one leads", lambda: self.leading().token != term.token)
        finally:
            term.copy.process.send_signal(signal.SIGCONT)
        wait_for("the former leader stops", lambda: term not in self.open_terms())

    def lose_quorum(self, meanwhile=lambda: None):
        lost = self.random.sample(self.servers, 2)
        for server in lost:
            server.kill9()
        meanwhile()
        wait_for("nobody leads", lambda: not self.open_terms())
        for server in lost:
            server.start(wait=False)

    def lose_quorum_and_agents(self):
        def restart_all():
            for copy in self.copies:
                copy.agent.kill9()
                copy.agent.start()
            self.last_at_random()

        self.lose_quorum(restart_all)

    def run(self, *faults):
        self.check_recovery("the start")
        for fault in faults:
            fault()
            self.check_recovery(fault.__name__)
        for copy in self.copies:
            copy.process.terminate()
        assert [copy.process.wait(60) for copy in self.copies] == [0, 0, 0]
        assert self.client.kv.keys("shop/members/") == []
        wait_for("all are deregistered", lambda: not self.client.services.find("shop", passing=False))
        terms = self.terms()
        print(f"{len(terms)} terms")
        assert len(terms) > 1
        for earlier, later in combinations(terms, 2):
            assert earlier.token < later.token
            assert earlier.ended <= later.began or earlier.token in self.paused_tokens

    def run_all(self, rounds):
        faults = [self.restart_agents, self.kill_agent, self.pause_agent, self.pause_leader]
        faults += [self.lose_quorum, self.lose_quorum_and_agents]
        self.run(*(fault for _ in range(rounds) for fault in self.random.sample(faults, len(faults))))

    def check_recovery(self, after):
        setting = f"{after} {time.monotonic()}"
        wait_for("a quorum", lambda: self.servers[0].kv_put("shop/settings/a", setting.encode()) is None)
        healed = time.monotonic()
        report = self.client.kv.get("shop/report")
        wait_for(
            f"a leader works after {after}",
            lambda: self.open_terms() and self.client.kv.get("shop/report") != report,
            RECOVERY_SECONDS,
        )
        led = time.monotonic()
        names = sorted(copy.name for copy in self.copies)
        expected = {"settings": {"shop/settings/a": setting}, "members": names, "peers": names}

        def have_converged():
            for copy in self.copies:
                asked, known = time.monotonic(), copy.known()
                if asked - known.pop("staleness_s") > healed and known["settings"] != expected["settings"]:
                    raise RuntimeError(f"{copy.name} understates its staleness")
                assert known == expected, (copy.name, known)
            return True

        wait_for(f"all views converge after {after}", have_converged, SYNC_SECONDS)
        print(f"after {after}: a leader in {led - healed:.1f} s, all views in {time.monotonic() - healed:.1f} s")


def shop_token(server):
    """Creates the example's token."""
    call_api(server, "PUT", "/v1/acl/policy", {"Name": "shop", "Rules": RULES})
    token = {"Policies": [{"Name": "shop"}]}
    return call_api(server, "PUT", "/v1/acl/token", token)["SecretID"]


@contextmanager
def three_copies(folder):
    """The first copy knows only its own agent, the others fail over to the servers."""
    with ExitStack() as stack:
        block = stack.enter_context(AddressBlock())
        flags = [*acl_flags(), "-hcl=performance { raft_multiplier = 2 }", "-retry-interval=1s"]
        flags += [f"-retry-join={block.address(number)}" for number in (1, 2, 3)]

        def agent(number, *more):
            node_id = f"-node-id=00000000-0000-0000-0000-{number:012}"
            address = block.address(number)
            return agent_at(f"n{number}", address, folder, node_id, *flags, *more, token=MANAGEMENT)

        servers = [agent(number, "-server", "-bootstrap-expect=3") for number in (1, 2, 3)]
        clients = [agent(number) for number in (4, 5, 6)]
        stack.enter_context(closing_agents(servers + clients))
        for each in servers + clients:
            each.start(wait=False)
        wait_for("all are alive", lambda: len(servers[0].healthy_nodes()) == 6 and len(servers[0].voters()) == 3)
        token = shop_token(servers[0])
        copies = [Copy(stack, each, servers if number else (), token) for number, each in enumerate(clients)]
        client = stack.enter_context(pyconsul.Client([each.http_url for each in servers], MANAGEMENT))
        yield Nemesis(servers, copies, client)
