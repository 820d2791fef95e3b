"""The registrar and the watcher between a simulated Engine and kernel, and the real handlers of an agent."""

import asyncio
import json
from urllib.parse import urlencode

import pytest

from pyconsul.client.http.client import Answer
from pyconsul.client.http.settings import Settings
from pyconsul.docker_network.agent_store import AgentStore
from pyconsul.docker_network.overlay.identity import Identity
from pyconsul.docker_network.overlay.interfaces import EngineError, EngineUnreachableError
from pyconsul.docker_network.report import Findings, Report
from pyconsul.docker_network.saved_state import load_has_services
from pyconsul.docker_network.services.core.containers import LiveContainer
from pyconsul.docker_network.services.registrar import COMPARE_SECONDS, PROBE_SECONDS, REQUESTS_MAX, ServiceRegistrar
from pyconsul.docker_network.services.watcher import ContainerWatcher
from pyconsul.errors import RetryError
from pyconsul.system.clock import SystemClock
from tests.kit.memory import MemoryAgent
from tests.kit.virtual_time import settle
from tests.unit.docker_network.services.engine_answers import (
    NETWORKS,
    STARTED_AT,
    WEB,
    gateway_bridge,
    health,
    inspection,
)

pytestmark = pytest.mark.virtual_time

RULE = 'service "web" { policy = "write" }'


class SimulatedDocker:
    """The Engine's API and the kernel's view of its containers, whose ports are all open."""

    def __init__(self):
        self.containers, self.pids, self.asked, self.broken = {}, set(), [], set()
        self.image = {"Config": {"Labels": None}}
        self.is_up = True
        self._streams = []

    def run(self, name, labels=WEB, *, is_announced=True):
        pid = 100 + len(self.containers)
        self.containers[name] = inspection(labels, name=name, Pid=pid)
        self.pids.add(pid)
        if is_announced:
            self.announce("start", name)

    def end(self, name):
        self.pids.remove(self.containers[name]["State"]["Pid"])
        self.announce("die", name)

    def announce(self, action, name, kind="container", **attributes):
        labels = self.containers[name]["Config"]["Labels"] if kind == "container" else {"container": name}
        actor = {"ID": name, "Attributes": attributes | labels}
        event = {"Type": kind, "Action": action, "Actor": actor, "timeNano": (STARTED_AT + 1) * 10**9}
        for stream in self._streams if self.is_up else ():
            stream.put_nowait(json.dumps(event).encode())

    async def follow(self, path):
        self._require_up()
        self._streams.append(stream := asyncio.Queue())
        yield b""
        while True:
            yield await stream.get()

    async def request(self, method, path, missing):
        self._require_up()
        self.asked.append(path)
        match path.split("/")[1:]:
            case ["containers", "json?all=1"]:
                return [
                    {"Id": name, "ImageID": one["Image"], "State": "running", "Labels": one["Config"]["Labels"]}
                    for name, one in self.containers.items()
                ]
            case ["containers", name, "json"] if name in self.broken:
                raise EngineError("the engine refuses it: a layer is missing")
            case ["containers", name, "json"]:
                return self.containers.get(name)
            case ["images", _, "json"]:
                return self.image
            case ["networks"]:
                return NETWORKS
        return gateway_bridge(*self.containers.values())

    def _require_up(self):
        if not self.is_up:
            raise EngineUnreachableError("the engine cannot be reached")

    def identify(self, pid):
        return str(pid) if pid in self.pids else ""

    def ended(self, processes):
        return {process for process in processes if int(process) not in self.pids}

    def observe(self, containers):
        return [
            LiveContainer(one, {service.declared.port: frozenset({"0.0.0.0"}) for service in one.services})
            for one in containers
            if int(one.process) in self.pids
        ]


class MemoryStore(AgentStore):
    """Sends its requests to an agent in memory, each of which takes a millisecond."""

    def __init__(self, agent, settings):
        super().__init__(Identity(), settings, SystemClock())
        self.agent, self.is_up, self.puts, self.in_flight, self.in_flight_max = agent, True, 0, 0, 0

    async def _request(self, method, path, body=b"", query=()):
        if not self.is_up:
            raise RetryError("the agent cannot be reached")
        self.puts += method == "PUT"
        self.in_flight += 1
        self.in_flight_max = max(self.in_flight, self.in_flight_max)
        await asyncio.sleep(0.001)
        self.in_flight -= 1
        reply = await self.agent.fetch(method, f"{path}?{urlencode(query)}", body, self.token)
        return Answer(reply.status, {}, reply.body)


class SimulatedHost:
    def __init__(self, data_dir):
        self.docker, self.agent, self.settings = SimulatedDocker(), MemoryAgent(), Settings()
        self.store = MemoryStore(self.agent, self.settings)
        self.identity, self._data_dir, self._task = Identity("docker1", "192.0.2.1"), data_dir, None

    async def start_plugin(self):
        await self.stop_plugin()
        self.findings = Findings(SystemClock())
        watcher = ContainerWatcher(self.docker, self.docker, self._data_dir)
        registrar = ServiceRegistrar(
            watcher, self.docker, self.store, self.identity, self.findings, SystemClock(), self._data_dir
        )
        self._task = asyncio.create_task(registrar.run())
        await settle()

    async def stop_plugin(self):
        if self._task:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    async def offered_after(self, seconds):
        await asyncio.sleep(seconds)
        rows = await self.agent.ask("GET", "/v1/health/service/web?passing")
        return sorted(row["Service"]["Meta"]["docker-container"] for row in rows)


@pytest.fixture
async def host(tmp_path):
    made = SimulatedHost(tmp_path)
    await made.start_plugin()
    yield made
    await made.stop_plugin()


async def test_events_reach_the_catalog_without_waiting_for_a_timer(host):
    host.docker.run("a"), host.docker.run("b"), host.docker.run("c")
    assert await host.offered_after(0.1) == ["a", "b", "c"]
    host.docker.announce("kill", "a", signal="15"), host.docker.announce("kill", "b", signal="1")
    host.docker.end("c")
    assert await host.offered_after(0.1) == ["b"]
    host.docker.run("a")
    host.docker.containers["b"]["NetworkSettings"]["Networks"] = {}
    host.docker.announce("disconnect", "b", "network")
    assert await host.offered_after(0.1) == ["a"]


async def test_unlabelled_containers_cause_no_request_and_no_problem_even_without_an_agent(host):
    host.docker.asked.clear()
    host.store.is_up = False
    host.docker.run("job", {"other": "label"}), host.docker.announce("connect", "job", "network")
    await asyncio.sleep(30)
    assert (host.docker.asked, host.findings.report()) == ([], Report())


async def test_many_containers_need_few_connections_no_writes_while_idle_and_one_inspection_for_an_event(host):
    for number in range(100):
        host.docker.run(f"c{number}")
    assert len(await host.offered_after(1)) == 100
    assert (host.store.puts, host.store.in_flight_max) == (100, REQUESTS_MAX)
    await asyncio.sleep(70)
    host.docker.asked.clear()
    host.docker.end("c7")
    assert len(await host.offered_after(0.1)) == 99
    assert (host.store.puts, host.docker.asked) == (101, ["/containers/c7/json"])


async def test_without_the_engine_a_restarted_plugin_keeps_living_services_and_removes_dead_ones(host):
    host.docker.run("lives"), host.docker.run("dies")
    await asyncio.sleep(1)
    host.docker.is_up = False
    await host.start_plugin()
    host.docker.end("dies")
    assert await host.offered_after(10) == ["lives"]
    assert host.findings.report() == Report()


async def test_an_inspection_that_loses_its_connection_is_repeated_within_seconds(host):
    host.docker.run("app")
    host.docker.is_up = False
    await settle()
    host.docker.is_up = True
    assert await host.offered_after(3) == ["app"]


async def test_a_missed_event_is_made_up_for_within_a_minute(host):
    host.docker.run("quiet", is_announced=False)
    assert await host.offered_after(61) == ["quiet"]


async def test_a_container_that_cannot_be_inspected_is_reported_and_keeps_its_service_and_holds_up_no_other(host):
    host.docker.run("broken")
    await asyncio.sleep(1)
    host.docker.broken.add("broken"), host.docker.run("new")
    await host.start_plugin()
    assert await host.offered_after(2) == ["broken", "new"]
    assert host.findings.report().problems == [
        "The container broken has service labels, but cannot be inspected: the engine refuses it: a layer is missing"
    ]
    host.docker.broken.clear()
    await asyncio.sleep(61)
    assert host.findings.report() == Report()


async def test_a_service_outlasts_the_deletion_of_its_image_and_a_restart_of_the_plugin(host):
    host.docker.run("app")
    await asyncio.sleep(1)
    host.docker.image = None
    await host.start_plugin()
    assert await host.offered_after(70) == ["app"]


async def test_an_agent_that_is_not_known_to_be_this_hosts_is_left_alone(host):
    host.identity.address = ""
    host.docker.run("app")
    assert await host.offered_after(10) == []
    host.identity.address = "192.0.2.1"
    assert await host.offered_after(1.1) == ["app"]


async def test_an_unreachable_agent_is_reported_and_gets_the_changes_a_second_after_its_return(host):
    host.store.is_up = False
    host.docker.run("app")
    await asyncio.sleep(10)
    assert host.findings.report().problems == ["Cannot register containers as services: the agent cannot be reached"]
    host.store.is_up = True
    assert await host.offered_after(1.1) == ["app"]
    assert host.findings.report() == Report()


async def test_an_unexpected_error_is_reported_and_does_not_end_the_task(host, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(host.docker, "observe", lambda containers: 1 / 0)
        host.docker.run("app")
        await asyncio.sleep(1)
    assert "an unexpected error" in host.findings.report().problems[0]
    assert await host.offered_after(6) == ["app"]
    assert host.findings.report() == Report()


async def test_a_missing_rule_is_named_for_a_living_and_for_a_dead_container_until_it_is_added(host):
    await host.agent.with_acls()
    token = await host.agent.create_token(RULE)
    host.settings.token, policy = token["SecretID"], f"/v1/acl/policy/{token['Policies'][0]['ID']}"
    host.docker.run("old")
    assert await host.offered_after(1) == ["old"]
    await host.agent.ask("PUT", policy, {"Name": "p", "Rules": ""})
    host.docker.end("old"), host.docker.run("new")
    assert await host.offered_after(20) == ["old"]
    assert host.findings.report().problems == [
        f"The plugin's token may not register the service web of the container new: add {RULE} to its policy",
        f"The plugin's token may not remove the service web of the container old: add {RULE} to its policy",
    ]
    await host.agent.ask("PUT", policy, {"Name": "p", "Rules": RULE})
    assert await host.offered_after(6) == ["new"]
    assert host.findings.report() == Report()


async def test_a_container_passes_when_its_pause_ends_and_fails_soon_after_a_failed_probe_without_an_event(host):
    host.docker.run("app")
    state = host.docker.containers["app"]["State"]
    state["Health"] = health("unhealthy", 0)
    host.docker.announce("unpause", "app")
    assert await host.offered_after(10) == ["app"]
    state["Health"] = health("unhealthy", 0, 1)
    assert await host.offered_after(PROBE_SECONDS + 1.1) == []
    host.docker.asked.clear()
    await asyncio.sleep(10)
    assert host.docker.asked == []


async def test_the_saved_state_says_that_the_agent_has_services_until_the_last_one_is_known_to_be_removed(
    host, tmp_path
):
    assert not load_has_services(tmp_path)
    host.docker.run("app")
    assert await host.offered_after(1) == ["app"]
    host.store.is_up = False
    host.docker.end("app")
    await host.start_plugin()
    await asyncio.sleep(2 * COMPARE_SECONDS)
    assert load_has_services(tmp_path)
    host.store.is_up = True
    await asyncio.sleep(2 * COMPARE_SECONDS)
    assert not load_has_services(tmp_path)
