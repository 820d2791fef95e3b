"""Reads a cluster's settings, members and gossip keys over HTTP, for the checks and the cutover of a migration."""

import json
import time
from collections.abc import Iterable
from copy import copy
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from pyconsul.client.http import error_texts
from pyconsul.client.http.client import Answer, Client
from pyconsul.client.http.errors import AnswerError
from pyconsul.client.http.hidden_keys import AUTHORIZE
from pyconsul.client.http.settings import Settings
from pyconsul.codec.host_port import join_host_port
from pyconsul.formats import format_of
from pyconsul.system.retry import RetryPolicy
from pyconsul.version import BUILD_MARK
from pyconsul_cli.command import CommandError
from pyconsul_cli.migration.settings import Values, read_settings
from pyconsul_cli.versions import version_numbers

ALIVE, LEFT, FAILED = 1, 3, 4
ACL_DISABLED = 401
KEYRING_TRIES = 5
KEYRING_RETRY = RetryPolicy(0.5)
OTHER_HOST_TIMEOUT_SECONDS = 3.0


class ClusterMember(NamedTuple):
    """The addresses and the version of a gossip member.

    ``port`` is the gossip port, and ``rpc_port`` is 0 for a client agent. ``build`` is the gossip tag with the version.
    """

    host: str
    port: int
    rpc_port: int
    build: str
    data_format: int = 0
    """The newest data format that the member reads; 0 for Consul."""

    @property
    def address(self) -> str:
        return join_host_port(self.host, self.port)

    @property
    def rpc_address(self) -> str:
        return join_host_port(self.host, self.rpc_port)

    @property
    def is_ours(self) -> bool:
        return self.build.endswith(BUILD_MARK)

    @property
    def version(self) -> str:
        return self.build.partition(":")[0]

    @property
    def release(self) -> tuple[int, ...]:
        """The major and minor version."""
        return version_numbers(self.version)[:2]


@dataclass(slots=True)
class ClusterView:
    """A cluster's settings and members, as reported by the agent ``name``.

    ``servers`` and ``agents`` hold the alive servers and client agents, by node name.
    """

    url: str
    name: str
    is_server: bool
    is_leader: bool
    itself: ClusterMember
    debug_config: dict[str, Any]
    settings: Values
    servers: dict[str, ClusterMember] = field(default_factory=dict)
    agents: dict[str, ClusterMember] = field(default_factory=dict)
    failed: list[str] = field(default_factory=list)


class GossipKeys(NamedTuple):
    """The gossip encryption keys that are installed in a LAN pool.

    ``primary`` holds the keys that members encrypt with, or all keys if the agent does not report that. ``everywhere``
    holds the keys that every member has.
    """

    keys: set[str]
    primary: set[str]
    everywhere: set[str]


def inspect_cluster(client: Client) -> ClusterView:
    """Asks an agent for its configuration and its cluster's members. Raises ClientError on failure."""
    itself = client.get("/v1/agent/self").json_object()
    if not {"Config", "Member"} <= itself.keys():
        raise AnswerError(f"{url_of(client.settings)} does not answer as an agent does")
    config, debug_config = itself["Config"], itself.get("DebugConfig") or {}
    is_leader = itself.get("Stats", {}).get("consul", {}).get("leader") == "true"
    found = ClusterView(
        url_of(client.settings),
        config["NodeName"],
        config["Server"],
        is_leader,
        _member(itself["Member"]),
        debug_config,
        read_settings(debug_config),
    )
    for each in client.get("/v1/agent/members").json_objects():
        if each["Status"] == ALIVE:
            member = _member(each)
            (found.servers if member.rpc_port else found.agents)[each["Name"]] = member
        elif each["Status"] == FAILED:
            found.failed.append(each["Name"])
    return found


def _member(member: dict[str, Any]) -> ClusterMember:
    tags = member.get("Tags") or {}
    rpc_port = int(tags["port"]) if tags.get("role") == "consul" else 0
    return ClusterMember(member["Addr"], member.get("Port", 0), rpc_port, tags.get("build", ""), format_of(tags) or 0)


def gossip_keys(client: Client) -> GossipKeys:
    """Returns the keys of the LAN gossip pool; there are none if gossip is not encrypted.

    The request is retried, since a gossip query may miss a member by chance. Raises ClientError if it still fails.
    """
    for left in reversed(range(KEYRING_TRIES)):
        response = client.request("GET", "/v1/operator/keyring", (("local-only", "true"),))
        if response.status == 500 and error_texts.NO_GOSSIP_KEY.matches(response.body):
            return GossipKeys(set(), set(), set())
        if response.status != 500 or not left:
            break
        time.sleep(KEYRING_RETRY.delay())
    rings = [ring for ring in response.expect_ok().json_objects() if not ring["WAN"]]
    return GossipKeys(
        {key for ring in rings for key in ring["Keys"]},
        {key for ring in rings for key in ring.get("PrimaryKeys") or ring["Keys"]},
        {key for ring in rings for key, count in ring["Keys"].items() if count >= ring["NumNodes"]},
    )


def authorize(client: Client, resources: Iterable[str], agent: str = "") -> Answer:
    """Asks the agent whether the client's token has write access to each ACL resource, and returns the response.

    ``agent`` is the node name for which the resource ``agent`` is checked. Raises ClientError if there is no response.
    """
    checks = [{"Resource": each, "Access": "write", "Segment": agent if each == "agent" else ""} for each in resources]
    return client.request("POST", AUTHORIZE, body=json.dumps(checks).encode())


def require_permissions(client: Client, resources: Iterable[str], agent: str = "") -> None:
    """Checks that the client's token has write access to each ACL resource.

    Raises CommandError if it does not, and ClientError if the request fails.
    """
    response = authorize(client, resources, agent)
    results = () if response.status == ACL_DISABLED else response.expect_ok().json_objects()
    if lacking := [each["Resource"] for each in results if not each["Allow"]]:
        raise CommandError(
            f"the token for {url_of(client.settings)} lacks rights: write on {', '.join(lacking)}. Use a "
            "management token"
        )


def voters(client: Client) -> set[str]:
    """Returns the node names of the Raft voters. Raises ClientError on failure."""
    servers = client.get("/v1/operator/raft/configuration").json_object()["Servers"]
    return {server["Node"] for server in servers if server["Voter"]}


def at_host(settings: Settings, host: str) -> Settings:
    """Returns a copy of the connection settings that points at another host, with the same port."""
    found = copy(settings)
    found.host = host
    found.authority = host if settings.port is None else join_host_port(host, settings.port)
    return found


def url_of(settings: Settings) -> str:
    return f"{settings.scheme}://{settings.authority}"
