"""The requests of the day, phase by phase. The counts in this module are those at scale 1.

After each change, a phase takes the responses of the blocking queries that the change must wake. So every program does
the same work, however fast it is.
"""

import asyncio
from collections import defaultdict, deque
from collections.abc import Awaitable, Callable
from typing import NamedTuple
from urllib.parse import quote

from compat.bench.day import inventory
from compat.bench.day.answers import Answers
from compat.bench.day.clients import AgentClient, StandingQuery, concurrently
from compat.bench.day.inventory import AppInstance, Application, Inventory
from compat.bench.deployment import LIMITED_TOKEN
from compat.bench.peers import MANAGEMENT_TOKEN

GLOBAL_FOLDER = "config/global/"
GLOBAL_KEY = f"{GLOBAL_FOLDER}key1"
LOCK_FLAGS = 3304740253564472344
"""The flags by which Consul's Go client recognises a lock."""
DNS_QUESTIONS = {
    ("{application}.service.consul", "A"): 8,
    ("{application}.service.consul", "AAAA"): 6,
    ("{application}.service.consul", "SRV"): 1,
    ("_{application}._http.service.consul", "SRV"): 1,
    ("http.{application}.service.dc1.consul", "A"): 1,
    ("{host}.node.consul", "A"): 1,
    ("{application}.service.consul.service.consul", "A"): 1,  # A resolver has appended its search domain.
    ("gone-{host}.service.consul", "A"): 1,
}
"""The weight of each form of name and type of record."""
MONITORED_CATALOG = ("catalog/nodes", "health/state/critical")
MONITORED_AGENT = (
    "status/leader", "status/peers", "agent/members", "agent/self", "agent/metrics?format=prometheus",
    "internal/ui/services",
)  # fmt: skip
"""These describe the agents themselves, so their answers are not compared."""

Phase = Callable[[], Awaitable[None]]


class HeldLock(NamedTuple):
    application: Application
    key: str
    session: str


class Day:
    """The fleet's programs, half of which ask the server and half the client agent.

    Traefik, Prometheus and DNS use the limited token, which may read the whole catalog.
    """

    def __init__(self, fleet: Inventory, server: AgentClient, client: AgentClient, tasks: asyncio.TaskGroup) -> None:
        self._fleet = fleet
        self._server = server
        self._client = client
        self._tasks = tasks
        self._template_queries: defaultdict[str, list[StandingQuery]] = defaultdict(list)
        """consul-template's queries, by the service, folder or key that they watch."""
        self._prometheus_queries = {
            each: StandingQuery(client, f"health/service/{each.name}?stale=", LIMITED_TOKEN, tasks)
            for each in fleet.applications
        }
        self._prometheus_list = StandingQuery(client, "catalog/services?stale=", LIMITED_TOKEN, tasks)
        self._traefik_lists = [
            StandingQuery(server, path, LIMITED_TOKEN, tasks) for path in ("catalog/services", "health/state/any")
        ]
        self._unseen_by_prometheus: list[Application] = []
        self._locks: deque[HeldLock] = deque()
        self._jobs: deque[str] = deque()

    def phases(self, hours: int) -> list[tuple[str, Phase]]:
        """Returns the phases in their order, each with its title."""
        hour = {
            "deployments": self._deploy,
            "DNS": self._resolve_names,
            "locks": self._use_locks,
            "checks flap": self._flap_checks,
            "Prometheus": self._refresh_prometheus,
            "Traefik": self._refresh_traefik,
            "settings": self._change_settings,
            "blocking queries time out": self._time_out_queries,
            "registrations at the client agent": self._run_jobs,
            "monitoring": self._monitor,
        }
        return [("fill", self._fill), ("blocking queries begin", self._begin_queries), *list(hour.items()) * hours]

    def end(self, answers: Answers) -> None:
        """Stops the blocking queries, and adds what each consul-template has last seen to the answers."""
        for query in self._all_queries():
            query.stop()
        for queries in self._template_queries.values():
            for query in queries:
                answers.add_json(f"blocking query {query.path}", query.latest.body)

    # Steps that several phases take

    def _agent_of(self, application: Application) -> AgentClient:
        return self._client if application.asks_client_agent else self._server

    def _narrow_queries(self) -> list[StandingQuery]:
        """Returns the queries that watch one service, folder or key."""
        of_templates = [query for queries in self._template_queries.values() for query in queries]
        return [*of_templates, *self._prometheus_queries.values()]

    def _all_queries(self) -> list[StandingQuery]:
        return [*self._narrow_queries(), self._prometheus_list, *self._traefik_lists]

    async def _await_templates(self, watched: str) -> None:
        await asyncio.gather(*(query.take_response() for query in self._template_queries[watched]))

    async def _await_service_change(self, application: Application) -> None:
        self._unseen_by_prometheus.append(application)
        await self._await_templates(application.name)

    async def _launch(self, application: Application, is_passing: bool) -> AppInstance:
        instance = self._fleet.add_instance(application, is_passing)
        await self._server.put("acl/token", MANAGEMENT_TOKEN, instance.token_request())
        await self._server.put("catalog/register", instance.token, instance.registration())
        return instance

    async def _toggle_check(self, instance: AppInstance) -> None:
        instance.is_passing = not instance.is_passing
        await self._server.put("catalog/register", instance.token, instance.check_update())
        await self._await_service_change(instance.application)

    async def _flap(self, count: int) -> None:
        for application in self._fleet.popular(count):
            await self._toggle_check(self._fleet.random.choice(application.instances[-3:]))

    # The phases at the beginning of the day

    async def _fill(self) -> None:
        fleet, server = self._fleet, self._server

        async def authorize(application: Application) -> None:
            await server.put("acl/policy", MANAGEMENT_TOKEN, application.policy())
            created = await server.put("acl/token", MANAGEMENT_TOKEN, {"Policies": [{"Name": application.name}]})
            application.token = created["SecretID"]

        hosts = map(inventory.host_registration, fleet.hosts)
        await concurrently(server.put("catalog/register", MANAGEMENT_TOKEN, host) for host in hosts)
        await concurrently(map(authorize, fleet.applications))
        launched = fleet.applications * 2 + fleet.popular(fleet.scaled(900))
        await concurrently(self._launch(application, is_passing=True) for application in launched)
        folders = map(inventory.folder_transaction, [*(each.folder for each in fleet.applications), GLOBAL_FOLDER])
        await concurrently(server.put("txn", MANAGEMENT_TOKEN, operations) for operations in folders)

    async def _begin_queries(self) -> None:
        """Each application has a consul-template, which watches its upstreams, its settings and one global key."""
        for application in self._fleet.applications:
            paths = {each.name: f"health/service/{each.name}?passing=1&stale=" for each in application.upstreams}
            paths[application.folder] = f"kv/{application.folder}?recurse=&stale="
            paths[GLOBAL_KEY] = f"kv/{GLOBAL_KEY}?stale="
            for watched, path in paths.items():
                query = StandingQuery(self._agent_of(application), path, application.token, self._tasks)
                self._template_queries[watched].append(query)
        await concurrently(query.take_response() for query in self._all_queries())

    # The phases of each hour

    async def _deploy(self) -> None:
        """Four applications replace up to five instances each, one at a time."""
        for application in self._fleet.popular(self._fleet.scaled(4)):
            for old in application.instances[:5]:
                new = await self._launch(application, is_passing=False)
                await self._await_service_change(application)
                await self._toggle_check(new)
                application.instances.remove(old)
                await self._server.put("catalog/deregister", old.token, old.deregistration())
                await self._await_service_change(application)
                await self._server.call("DELETE", f"acl/token/{old.accessor}", MANAGEMENT_TOKEN)

    async def _resolve_names(self) -> None:
        """One check changes before every 200 questions, half of which have EDNS."""
        fleet, random = self._fleet, self._fleet.random

        def resolve(application: Application) -> Awaitable[None]:
            ((form, kind),) = random.choices(list(DNS_QUESTIONS), list(DNS_QUESTIONS.values()))
            name = form.format(application=application.name, host=inventory.host_name(random.choice(fleet.hosts)))
            return random.choice((self._server, self._client)).resolve(name, kind, has_edns=random.random() < 0.5)

        for _ in range(fleet.scaled(4)):
            await self._flap(1)
            await concurrently([resolve(application) for application in fleet.popular(200)])

    async def _use_locks(self) -> None:
        """Forty locks are acquired, all sessions are renewed twice, and the thirty oldest locks are released."""
        fleet = self._fleet
        wanted = [(each, f"locks/{each.name}/{fleet.next_serial()}") for each in fleet.popular(fleet.scaled(40))]
        held: dict[str, HeldLock] = {}

        async def put(application: Application, path: str, body: object = None) -> None:
            if not await self._agent_of(application).put(path, application.token, body):
                raise RuntimeError(f"PUT {path} was refused")

        async def acquire(application: Application, key: str) -> None:
            agent, session = self._agent_of(application), {"Name": application.name, "TTL": "1h", "LockDelay": "1ms"}
            held[key] = HeldLock(
                application, key, (await agent.put("session/create", application.token, session))["ID"]
            )
            await agent.read(f"kv/{key}?consistent=", application.token)
            await put(application, f"kv/{key}?acquire={held[key].session}&flags={LOCK_FLAGS}", b"holder")

        async def release(lock: HeldLock) -> None:
            await put(lock.application, f"kv/{lock.key}?release={lock.session}&flags={LOCK_FLAGS}")
            await put(lock.application, f"session/destroy/{lock.session}")

        await concurrently(acquire(*each) for each in wanted)
        self._locks += (held[key] for _, key in wanted)
        await concurrently(put(lock.application, f"session/renew/{lock.session}") for lock in self._locks * 2)
        await concurrently(release(self._locks.popleft()) for _ in range(fleet.scaled(30)))

    async def _flap_checks(self) -> None:
        await self._flap(self._fleet.scaled(30))

    async def _refresh_prometheus(self) -> None:
        """Prometheus asks again only after its refresh interval. The responses count for the phases that woke them."""
        changed = [self._prometheus_queries[each] for each in dict.fromkeys(self._unseen_by_prometheus)]
        self._unseen_by_prometheus.clear()
        await concurrently(query.take_response() for query in [self._prometheus_list, *changed])

    async def _refresh_traefik(self) -> None:
        """A Traefik at each agent lists the services, and then reads the public ones one after the other."""
        await concurrently(query.take_response() for query in self._traefik_lists)
        for agent in (self._server, self._client):
            await agent.read("catalog/services", LIMITED_TOKEN)
            for application in self._fleet.applications:
                if application.is_public:
                    path = f"health/service/{application.name}?tag={quote(inventory.TRAEFIK_TAG)}"
                    await agent.read(path, LIMITED_TOKEN)

    async def _change_settings(self) -> None:
        """Twenty applications get a changed or new key, the global key changes, and sixty instances read their keys."""
        fleet, random = self._fleet, self._fleet.random

        async def change(key: str, watched: str) -> None:
            await self._client.put(f"kv/{key}", MANAGEMENT_TOKEN, fleet.new_id().encode())
            await self._await_templates(watched)

        for application in fleet.popular(fleet.scaled(20)):
            await change(
                f"{application.folder}key{random.randint(1, inventory.KEYS_PER_FOLDER + 4)}", application.folder
            )
        await change(GLOBAL_KEY, GLOBAL_KEY)
        await concurrently(
            self._agent_of(application).read(f"kv/{folder}?recurse=", random.choice(application.instances).token)
            for application in fleet.popular(fleet.scaled(60))
            for folder in (application.folder, GLOBAL_FOLDER)
        )

    async def _time_out_queries(self) -> None:
        """The day is over before a standing query times out, so copies with a short wait stand for the timeouts."""
        queries = self._fleet.random.sample(self._narrow_queries(), self._fleet.scaled(300))
        await concurrently((query.time_out("20ms") for query in queries), at_once=32)

    async def _run_jobs(self) -> None:
        """Eight jobs register with a TTL check, at every scale. Each reports five times an hour, for three hours."""
        client = self._client
        for application in self._fleet.popular(8):
            self._jobs.append(job := f"job-{self._fleet.next_serial()}")
            check = {"TTL": "1h", "Status": "passing"}
            definition = {"ID": job, "Name": f"job-{application.name}", "Port": 80, "Check": check}
            await client.put("agent/service/register", MANAGEMENT_TOKEN, definition)
        updates = (f"agent/check/update/service:{job}" for job in self._jobs * 5)
        await concurrently(client.put(path, MANAGEMENT_TOKEN, {"Status": "passing"}) for path in updates)
        while len(self._jobs) > 16:
            await client.put(f"agent/service/deregister/{self._jobs.popleft()}", MANAGEMENT_TOKEN)
        await client.read("agent/services", MANAGEMENT_TOKEN)

    async def _monitor(self) -> None:
        for path in MONITORED_CATALOG:
            await self._server.read(path, MANAGEMENT_TOKEN)
        for path in MONITORED_AGENT:
            await self._server.call("GET", path, MANAGEMENT_TOKEN)
