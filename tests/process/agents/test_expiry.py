"""Weeks pass for whole agents, twice, while a program reads and writes (docs/reference/expiry.md).

Each case is a generator, and yields the seconds after which it goes on. All cases share the agents and their clocks
(shifted_agent.py). They run twice; the second time, the server restarts when all have come to their first ``yield``.
So what they have begun by then must end at the new process.

The clocks also run by themselves. What must not have ended yet has minutes left; a lock-delay, one.
"""

import base64
import gzip
import heapq
import json
import os
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from http.client import HTTPConnection
from pathlib import Path

import pytest
from cryptography import x509

from pyconsul.system.clock import random_uuid
from tests.kit.processes import (
    MANAGEMENT,
    PYCONSUL,
    AddressBlock,
    AgentProcess,
    agent_at,
    call_api,
    closing_agents,
    new_token,
    wait_for,
    wait_for_log,
)
from tests.support.identity_provider import Issuer, Provider
from tests.support.shifted_clock import ShiftedClock

pytestmark = pytest.mark.access_control

MINUTE, HOUR, DAY = 60, 3600, 86400
SETTINGS = f"""
primary_datacenter = "dc1"
encrypt = "pUqJrVyVRj5jsiYEkM/tFQYfWyJIv4s3XkvDwy7Cu5s="
gossip_lan {{ suspicion_mult = 60 }}  # a busy machine is no failure
gossip_wan {{ suspicion_mult = 60 }}
telemetry {{ prometheus_retention_time = "1s" }}
connect {{ ca_config {{ root_cert_ttl = "2400h" intermediate_cert_ttl = "720h" }} }}
acl {{
  enabled = true
  default_policy = "deny"
  token_ttl = "20m"
  tokens {{ initial_management = "{MANAGEMENT}" replication = "{MANAGEMENT}" agent = "{MANAGEMENT}" }}
}}
"""


class ShiftedAgents:
    """The only server of dc1, a client agent of it, and the server of a secondary datacenter."""

    def __init__(self, folder: Path, block: AddressBlock) -> None:
        self.folder = folder
        clock = ShiftedClock(folder / "shift")
        self.shift = clock.shift
        first = block.address(1)
        logs = [f"-log-file={folder}/rotated.log", "-log-rotate-max-files=2"]
        roles = {
            "server": ["-server", "-bootstrap", *logs],
            "client": [f"-retry-join={first}", "-retry-interval=1s"],
            "secondary": ["-server", "-bootstrap", "-datacenter=dc2", f"-retry-join-wan={first}",
                          "-retry-interval-wan=1s"],
        }  # fmt: skip
        self.agents = []
        for number, (name, role) in enumerate(roles.items(), 1):
            address = block.address(number)
            agent = agent_at(name, address, folder, *role, "-hcl", SETTINGS, program=clock.program, token=MANAGEMENT)
            self.agents.append(agent)
        self.server, self.client, self.secondary = self.agents

    def now(self) -> int:
        return int(time.time() + self.shift[0])

    def wait_until_whole(self) -> None:
        for agent in self.agents:
            agent.wait_until_serving()
            wait_for(f"{agent.name} reaches the leader, which keeps time", lambda agent=agent: self._renews(agent))

    @staticmethod
    def _renews(agent: AgentProcess) -> bool:
        knows_token = agent.request("GET", "/v1/acl/token/self").status == 200
        return knows_token and agent.request("PUT", f"/v1/session/renew/{random_uuid()}?dc=dc1").status == 404

    def archive(self) -> bytes:
        """All that the server stores."""
        answer = self.server.request("GET", "/v1/snapshot")
        assert answer.status == 200, answer
        return gzip.decompress(answer.body)


class Traffic:
    """Writes at one agent after the other, and reads at another. Every request must work, and show the last write."""

    def __init__(self, site: ShiftedAgents) -> None:
        self._agents = site.agents
        self._token = new_token(site.server, "traffic", 'key "traffic" { policy = "write" }')
        self._writes = 0

    @contextmanager
    def flowing(self):
        stop = threading.Event()
        with ThreadPoolExecutor(1) as thread:
            self._running = thread.submit(self._run, stop)
            try:
                yield
            finally:
                stop.set()
            self._running.result()

    def goes_on(self) -> None:
        """Waits until every agent has carried out another write."""
        enough = self._writes + len(self._agents) + 1
        wait_for("more writes", lambda: self._writes >= enough or self._running.done())
        if self._running.done():
            self._running.result()

    def _run(self, stop: threading.Event) -> None:
        while not stop.wait(0.02):
            writer, reader = (self._agents[(self._writes + step) % len(self._agents)] for step in (0, 1))
            assert self._ask(reader, "GET") == b"%d" % self._writes or not self._writes
            assert self._ask(writer, "PUT", b"%d" % (self._writes + 1)) == b"true"
            self._writes += 1

    def _ask(self, agent: AgentProcess, method: str, body: bytes = b"") -> bytes:
        answer = agent.request(method, "/v1/kv/traffic?dc=dc1&raw", body, timeout_s=60, token=self._token)
        assert answer.status == 200 or (answer.status, self._writes) == (404, 0), f"{method} at {agent.name}: {answer}"
        return answer.body.strip()


CASES = []


def case(function):
    """``function(site, name)``: the name is for what it creates, and another one each time."""
    CASES.append(function)
    return function


def statuses(agents: list[AgentProcess], secret: str) -> set[int]:
    """Of a request that each agent judges by itself."""
    return {agent.request("GET", "/v1/agent/self", token=secret).status for agent in agents}


def reader_of_agents(site: ShiftedAgents, name: str) -> list[dict[str, str]]:
    call_api(site.server, "PUT", "/v1/acl/policy", {"Name": name, "Rules": 'agent_prefix "" { policy = "read" }'})
    return [{"Name": name}]


def ends_and_is_reaped(site: ShiftedAgents, secret: str, agents: list[AgentProcess]):
    """A token of two hours."""
    yield 2 * HOUR - 10 * MINUTE
    assert statuses(agents, secret) == {200}
    yield 11 * MINUTE
    assert statuses(agents, secret) == {403}, "also where it is still cached"
    assert secret.encode() in site.archive()
    for _ in range(100):  # the hour begins when the leader has noticed
        yield HOUR + MINUTE
        if secret.encode() not in site.archive():
            return
    pytest.fail("an expired token is never deleted")


@case
def tokens(site: ShiftedAgents, name: str):
    token = {"Policies": reader_of_agents(site, name), "ExpirationTTL": "2h"}
    yield from ends_and_is_reaped(site, call_api(site.server, "PUT", "/v1/acl/token", token)["SecretID"], site.agents)


@case
def token_caches(site: ShiftedAgents, name: str):
    token = call_api(site.server, "PUT", "/v1/acl/token", {"Policies": reader_of_agents(site, name)})
    secret, caching = token["SecretID"], [site.client, site.secondary]
    assert statuses(site.agents, secret) == {200}
    call_api(site.server, "DELETE", f"/v1/acl/token/{token['AccessorID']}", None)
    yield 10 * MINUTE
    assert (statuses([site.server], secret), statuses(caching, secret)) == ({403}, {200})
    yield 11 * MINUTE
    assert statuses(caching, secret) == {403}


def trust(site: ShiftedAgents, name: str, config: dict[str, object]) -> None:
    """An auth method whose tokens last two hours."""
    method = {"Name": name, "Type": "jwt", "MaxTokenTTL": "2h", "Config": {"BoundAudiences": ["consul"], **config}}
    call_api(site.server, "PUT", "/v1/acl/auth-method", method)
    call_api(site.server, "PUT", "/v1/acl/role", {"Name": name, "Policies": reader_of_agents(site, name)})
    call_api(site.server, "PUT", "/v1/acl/binding-rule", {"AuthMethod": name, "BindType": "role", "BindName": name})


def login(site: ShiftedAgents, method: str, bearer: str):
    body = json.dumps({"AuthMethod": method, "BearerToken": bearer}).encode()
    return site.client.request("POST", "/v1/acl/login", body, timeout_s=60, token="")


@case
def logins(site: ShiftedAgents, name: str):
    issuer = Issuer()
    trust(site, name, {"JWTValidationPubKeys": [issuer.public]})
    bearer = issuer.token(iat=site.now(), exp=site.now() + HOUR)
    yield from ends_and_is_reaped(site, login(site, name, bearer).json()["SecretID"], [site.server, site.client])
    assert b"token is expired" in login(site, name, bearer).body


@case
def provider_keys(site: ShiftedAgents, name: str):
    old, new = Issuer(), Issuer()
    with closing(Provider(old)) as provider:
        trust(site, name, {"JWKSURL": f"{provider.url}/keys"})
        yield 0

        def accepted() -> list[bool]:
            bearers = [issuer.token(iat=site.now(), exp=site.now() + HOUR) for issuer in (old, new)]
            return [login(site, name, bearer).status == 200 for bearer in bearers]

        assert accepted() == [True, False]
        provider.keys = [new.jwk]  # the old key is tried first, so that only the age of the cache tells
        yield 5 * MINUTE
        assert accepted() == [False, True]


@case
def query_cache(site: ShiftedAgents, name: str):
    query = call_api(site.server, "POST", "/v1/query", {"Name": name, "Service": {"Service": name}})["ID"]
    yield 0

    def execute() -> tuple[str, int]:
        """Allows a higher age than the cache does."""
        headers = {"Cache-Control": f"max-age={int(9 * DAY)}", "X-Consul-Token": site.server.token}
        with closing(HTTPConnection(site.server.address, 8500, timeout=15)) as connection:
            connection.request("GET", f"/v1/query/{query}/execute?cached", headers=headers)
            answer = connection.getresponse()
            return answer.headers["X-Cache"], len(json.load(answer)["Nodes"])

    assert execute() == ("MISS", 0)
    instance = {"Node": name, "Address": "10.0.0.1", "Service": {"Service": name}}
    call_api(site.server, "PUT", "/v1/catalog/register", instance)
    yield 3 * DAY - HOUR
    assert execute() == ("HIT", 0)
    yield HOUR
    assert execute() == ("MISS", 1)


@case
def sessions(site: ShiftedAgents, name: str):
    def create() -> str:
        session = {"TTL": "4h", "LockDelay": "60s", "NodeChecks": []}
        return call_api(site.client, "PUT", "/v1/session/create", session)["ID"]

    def acquires(session: str) -> bool:
        return call_api(site.client, "PUT", f"/v1/kv/{name}?acquire={session}", None)

    def lives(session: str) -> bool:
        return bool(call_api(site.client, "GET", f"/v1/session/info/{session}", None))

    silent, renewed = create(), create()
    assert acquires(silent)
    yield 8 * HOUR - 10 * MINUTE
    assert lives(silent)
    call_api(site.client, "PUT", f"/v1/session/renew/{renewed}", None)
    yield 10 * MINUTE + 1  # at a moment of its own: the lock-delay is short
    wait_for("the session ends", lambda: not lives(silent))
    assert not acquires(renewed)
    yield MINUTE
    assert acquires(renewed)


@case
def checks(site: ShiftedAgents, name: str):
    """At the agent that restarts, and at one that does not."""
    agents, silent, reporting = [site.server, site.client], f"{name}-silent", f"{name}-reporting"
    check = {"TTL": "3h", "Status": "passing", "DeregisterCriticalServiceAfter": "1h"}

    def health(service: str) -> list[str]:
        return [each["Status"] for each in call_api(site.server, "GET", f"/v1/health/checks/{service}", None)]

    for agent in agents:
        for service in (silent, reporting):
            call_api(agent, "PUT", "/v1/agent/service/register", {"Name": service, "Check": check})
    yield 3 * HOUR - 10 * MINUTE
    assert health(silent) == ["passing"] * 2
    for agent in agents:
        call_api(agent, "PUT", f"/v1/agent/check/pass/service:{reporting}", None)
    yield 11 * MINUTE
    wait_for("the checks are critical", lambda: health(silent) == ["critical"] * 2)
    yield 50 * MINUTE
    assert health(silent) == ["critical"] * 2
    yield 11 * MINUTE
    wait_for(
        "the service is deregistered", lambda: not call_api(site.server, "GET", f"/v1/catalog/service/{silent}", None)
    )
    assert health(reporting) == ["passing"] * 2


@case
def tombstones(site: ShiftedAgents, name: str):
    def listed(query: str = "") -> tuple[int, list[str]]:
        answer = site.client.request("GET", f"/v1/kv/{name}/?keys{query}", timeout_s=300)
        return int(answer.headers["x-consul-index"]), answer.json()

    site.server.kv_put(f"{name}/stays", b"")
    before = listed()
    site.server.kv_put(f"{name}/goes", b"")
    call_api(site.server, "DELETE", f"/v1/kv/{name}/goes", None)
    deleted, keys = listed()
    assert deleted > before[0] and keys == before[1]
    yield 0
    thread = ThreadPoolExecutor(1)
    blocking = thread.submit(listed, f"&index={deleted}&wait=10m")
    thread.shutdown(wait=False)
    yield 9 * MINUTE
    assert listed()[0] == deleted
    yield 7 * MINUTE
    wait_for("the index falls back", lambda: listed() == before)
    assert not blocking.done()
    site.server.kv_put(f"{name}/comes", b"")
    index, keys = blocking.result(60)
    assert index > deleted and keys == [f"{name}/comes", f"{name}/stays"]


@case
def leaf_certificates(site: ShiftedAgents, name: str):
    def leaf(agent: AgentProcess, query: str = "") -> dict:
        return call_api(agent, "GET", f"/v1/agent/connect/ca/leaf/{name}{query}", None)

    first = [wait_for(f"{agent.name} has a certificate", partial(leaf, agent)) for agent in site.agents]
    yield 66 * HOUR
    for agent, old in zip(site.agents, first, strict=True):
        renewed = partial(leaf, agent, f"?index={old['ModifyIndex']}&wait=5s")
        wait_for(f"{agent.name} renews it in time", lambda: renewed()["ValidBefore"] > old["ValidBefore"])  # noqa: B023


@case
def roots_and_intermediates(site: ShiftedAgents, name: str):
    """Roots last 100 days here, and the secondary datacenter's intermediates 30."""

    def roots(agent: AgentProcess) -> list[dict]:
        return call_api(agent, "GET", "/v1/connect/ca/roots", None)["Roots"]

    def signers() -> tuple[x509.Certificate, x509.Certificate]:
        """Once both datacenters have the same active root, and neither it nor the intermediate is due."""
        root, theirs = roots(site.server)[0], roots(site.secondary)[0]
        found = pem(root["RootCert"])[0], pem(theirs["IntermediateCerts"][-1])[0]
        assert root["ID"] == theirs["ID"]
        for each, due in zip(found, (0.9, 0.5), strict=True):
            begin, end = each.not_valid_before_utc.timestamp(), each.not_valid_after_utc.timestamp()
            assert site.now() < begin + due * (end - begin)
        return found

    def pem(text: str) -> list[x509.Certificate]:
        return x509.load_pem_x509_certificates(text.encode())

    seen = set()
    for week in range(16):
        root, intermediate = wait_for("the CAs renew in time", signers)
        seen.add((root, intermediate))
        intermediate.verify_directly_issued_by(root)
        for agent, signer in zip(site.agents, (root, root, intermediate), strict=True):
            leaf = pem(call_api(agent, "GET", f"/v1/agent/connect/ca/leaf/{name}-{week}", None)["CertPEM"])[0]
            leaf.verify_directly_issued_by(signer)
            assert leaf.not_valid_before_utc.timestamp() <= site.now() < leaf.not_valid_after_utc.timestamp()
        yield 7 * DAY
        assert site.now() < intermediate.not_valid_after_utc.timestamp() <= root.not_valid_after_utc.timestamp()
    assert len({root for root, _ in seen}) == 2 and len(seen) >= 4
    wait_for("the old root is dropped", lambda: len(roots(site.server)) == len(roots(site.secondary)) == 1)


@case
def history(site: ShiftedAgents, name: str):
    def values() -> list[bytes]:
        changes = call_api(site.client, "GET", f"/v1/history/{name}", None)["Changes"]
        return [base64.b64decode(change["After"]["Value"]) for change in changes]

    wait_for("the history begins", lambda: values() == [])
    site.server.kv_put(name, b"old")
    yield 30 * DAY - HOUR
    site.server.kv_put(name, b"new")
    assert values() == [b"new", b"old"]
    yield DAY  # the age limit goes by hours, and has a grace period
    wait_for("the old change is dropped", lambda: values() == [b"new"])


@case
def log_files(site: ShiftedAgents, name: str):
    def files() -> list[Path]:
        return sorted(site.folder.glob("rotated-*.log"))

    def day_passes(service: str):
        before = files()[-1]
        yield DAY
        call_api(site.server, "PUT", "/v1/agent/service/register", {"Name": service})
        wait_for("there is a new file", lambda: files()[-1] != before)
        wait_for_log(lambda: files()[-1].read_text(), service)

    first = files()
    for day in range(3):
        yield from day_passes(f"{name}-{day}")
    wait_for("two old files are left", lambda: len(files()) == 3)
    assert not set(first) & set(files())


@case
def metric_labels(site: ShiftedAgents, name: str):
    def shown() -> bool:
        return b"v1_catalog_datacenters" in site.server.request("GET", "/v1/agent/metrics?format=prometheus").body

    yield 0
    wait_for("the path is shown", lambda: call_api(site.server, "GET", "/v1/catalog/datacenters", None) and shown())
    wait_for("the path is not shown any more", lambda: not shown())


@case
def event_list(site: ShiftedAgents, name: str):
    yield 0
    fired = [call_api(site.server, "PUT", f"/v1/event/fire/{name}", None)["ID"] for _ in range(260)]
    wait_for(
        "the newest are listed",
        lambda: [event["ID"] for event in call_api(site.server, "GET", "/v1/event/list", None)] == fired[-256:],
    )


@case
def gossip_keys(site: ShiftedAgents, name: str):
    def keyring(method: str, key: str | None = None):
        """Gossip may lose an answer; all of it can be repeated."""
        body = key and {"Key": key}
        return wait_for(f"{method} of a key", lambda: [call_api(site.server, method, "/v1/operator/keyring", body)])[0]

    def rotate() -> None:
        (old,), new = keyring("GET")[0]["Keys"], base64.b64encode(os.urandom(32)).decode()
        for method, key in (("POST", new), ("PUT", new), ("DELETE", old)):
            keyring(method, key)
        pools = {(pool["Datacenter"], pool["WAN"]): pool["Keys"] for pool in keyring("GET")}
        assert pools == {("dc1", True): {new: 2}, ("dc1", False): {new: 2}, ("dc2", False): {new: 1}}

    rotate()
    yield 0
    rotate()


@case
def backups(site: ShiftedAgents, name: str):
    """In real time, and over before the clocks move: that would end the session of its lock."""
    folder = site.folder / "backups"
    folder.mkdir(exist_ok=True)

    def names() -> set[str]:
        return {path.name for path in folder.glob("consul-*.snap")}

    def is_replaced(old: set[str]) -> bool:
        return len(now := names()) == 2 and min(now) > min(old) and max(now) > max(old)

    command = [*PYCONSUL, "snapshot", "agent", f"-http-addr={site.client.http_url}", f"-token={MANAGEMENT}"]
    with subprocess.Popen([*command, f"-local-path={folder}", "-interval=1s", "-retain=2"]) as process:
        try:
            old = wait_for("a snapshot", names)
            wait_for("the oldest snapshot is deleted", lambda: is_replaced(old))
            yield 0
            old = names()
            wait_for("the oldest snapshot is deleted", lambda: is_replaced(old))
        finally:
            process.terminate()
    assert process.returncode == 0


def run_cases(site: ShiftedAgents, traffic: Traffic, suffix: str, restart: bool) -> None:
    cases = [each(site, f"{each.__name__}-{suffix}".replace("_", "-")) for each in CASES]
    with ExitStack() as stack:
        for each in cases:
            stack.callback(each.close)
        with traffic.flowing():
            due = sorted((site.shift[0] + next(each), number) for number, each in enumerate(cases))
        if restart:
            site.server.restart()
            site.wait_until_whole()
        with traffic.flowing():
            while due:
                at, number = heapq.heappop(due)
                if at > site.shift[0]:
                    site.shift[0] = at
                    traffic.goes_on()
                seconds = next(cases[number], None)
                if seconds is not None:
                    heapq.heappush(due, (at + seconds, number))


@pytest.mark.slow
def test_everything_with_a_lifetime_expires_also_across_a_restart(tmp_path: Path) -> None:
    with ExitStack() as stack:
        block = stack.enter_context(AddressBlock())
        site = ShiftedAgents(tmp_path, block)
        with closing_agents(site.agents):
            for agent in site.agents:
                agent.start(wait=False)
            site.wait_until_whole()
            traffic = Traffic(site)
            run_cases(site, traffic, "first", restart=False)
            run_cases(site, traffic, "second", restart=True)
