"""What the fleet consists of: hosts, applications and their instances, and the records that describe them."""

import base64
import itertools
import uuid
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from random import Random

HOSTS, APPLICATIONS = 300, 200
UPSTREAMS_MAX = 3
KEYS_PER_FOLDER = 20
READS_NODES = 'node_prefix "" { policy = "read" }\n'
READS_CATALOG = READS_NODES + 'service_prefix "" { policy = "read" }\n'
TRAEFIK_TAG = "traefik.enable=true"

Record = dict[str, object]


@dataclass(eq=False)
class Application:
    """A service of the catalog. ``token`` is that of its consul-template and its locks, once the server has made it."""

    number: int
    upstreams: list[Application] = field(default_factory=list)
    instances: list[AppInstance] = field(default_factory=list)
    token: str = ""

    @property
    def name(self) -> str:
        return f"app-{self.number}"

    @property
    def folder(self) -> str:
        return f"config/{self.name}/"

    @property
    def is_public(self) -> bool:
        """Whether Traefik routes to it."""
        return self.number % 3 == 0

    @property
    def asks_client_agent(self) -> bool:
        """True for half of the applications with either kind of policy."""
        return self.number % 4 >= 2

    def policy(self) -> Record:
        """Half of the applications may read the whole catalog, and the others only the nodes and their upstreams."""
        grants = {
            f'service "{self.name}"': "write",
            f'key_prefix "{self.folder}"': "read",
            'key_prefix "config/global/"': "read",
            f'key_prefix "locks/{self.name}/"': "write",
            'session_prefix ""': "write",
        }
        if self.number % 2:
            rules = READS_CATALOG
        else:
            rules, grants = READS_NODES, {f'service "{each.name}"': "read" for each in self.upstreams} | grants
        rules += "".join(f'{resource} {{ policy = "{level}" }}\n' for resource, level in grants.items())
        return {"Name": self.name, "Rules": rules}


@dataclass(eq=False)
class AppInstance:
    """An instance as a scheduler such as Nomad registers it: with one check, and with a token of its own."""

    application: Application
    serial: int
    host: int
    id: str
    accessor: str
    token: str
    is_passing: bool

    def token_request(self) -> Record:
        return {"AccessorID": self.accessor, "SecretID": self.token, "Policies": [{"Name": self.application.name}]}

    def registration(self) -> Record:
        name = self.application.name
        tags = ["http", "metrics", f"version={self.serial // 500}"]
        if self.application.is_public:
            tags += [TRAEFIK_TAG, f"traefik.http.routers.{name}.rule=Host(`{name}.example.com`)"]
        service = {
            "ID": self.id,
            "Service": name,
            "Address": host_address(self.host),
            "Port": 20_000 + self.serial % 12_000,
            "Tags": tags,
            "Meta": {"build": str(self.serial)},
        }
        return {**self.check_update(), "Service": service}

    def check_update(self) -> Record:
        result = '200 OK Output: {"status":"UP"}' if self.is_passing else "connection refused"
        check = {
            "CheckID": f"service:{self.id}",
            "Name": "ready",
            "ServiceID": self.id,
            "Status": "passing" if self.is_passing else "critical",
            "Output": f"HTTP GET http://{host_name(self.host)}/health: {result}",
        }
        return {"Node": host_name(self.host), "SkipNodeUpdate": True, "Check": check}

    def deregistration(self) -> Record:
        return {"Node": host_name(self.host), "ServiceID": self.id}


class Inventory:
    """The fleet of one seed. Every random choice of the day comes from ``random``."""

    def __init__(self, seed: int, scale: float) -> None:
        self.random = Random(seed)
        self.next_serial = itertools.count().__next__
        self._scale = scale
        self.hosts = range(self.scaled(HOSTS))
        self.applications = [Application(number) for number in range(self.scaled(APPLICATIONS))]
        self._cumulative_weights = list(itertools.accumulate(1 / (each.number + 8) for each in self.applications))
        for application in self.applications:
            application.upstreams = list(dict.fromkeys(self.popular(UPSTREAMS_MAX)))

    def scaled(self, count: int) -> int:
        return max(1, round(count * self._scale))

    def popular(self, count: int) -> list[Application]:
        """Draws applications with repetition. As by Zipf's law, a few of them get most instances and requests."""
        return self.random.choices(self.applications, cum_weights=self._cumulative_weights, k=count)

    def new_id(self) -> str:
        return str(uuid.UUID(int=self.random.getrandbits(128)))

    def add_instance(self, application: Application, is_passing: bool) -> AppInstance:
        instance = AppInstance(
            application,
            self.next_serial(),
            self.random.choice(self.hosts),
            id=f"{application.name}-{self.new_id()}",
            accessor=self.new_id(),
            token=self.new_id(),
            is_passing=is_passing,
        )
        application.instances.append(instance)
        return instance


def host_name(host: int) -> str:
    return f"host-{host}"


def host_address(host: int) -> str:
    return str(IPv4Address("10.1.0.0") + host)


def host_registration(host: int) -> Record:
    return {
        "Node": host_name(host),
        "Address": host_address(host),
        "NodeMeta": {"zone": f"z{host % 3}"},
        "Check": {"CheckID": "alive", "Name": "alive", "Status": "passing"},
    }


def folder_transaction(folder: str) -> list[Record]:
    """Returns the operations that write a folder of settings, with values of 5 to 100 bytes."""
    return [
        {"KV": {"Verb": "set", "Key": f"{folder}key{number}", "Value": base64.b64encode(b"value" * number).decode()}}
        for number in range(1, KEYS_PER_FOLDER + 1)
    ]
