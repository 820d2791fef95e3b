"""``pyconsul doctor``: audits the security and the health of a running cluster, and prints findings with remedies."""

from __future__ import annotations

from pyconsul.client.http import error_texts
from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul_cli.command import CliCommand, CommandError, Context, to_bytes

TYPE_CHECKING = False
if TYPE_CHECKING:
    import datetime
    from collections.abc import Mapping, Sequence
    from typing import Any

    from pyconsul.client.http.client import Client
    from pyconsul.client.http.settings import Settings
    from pyconsul_cli.diagnostics import AgentProbe, Datacenters, Finding

PROBLEMS_FOUND = 2
TIMEOUT_SECONDS = 3.0
"""Per request to an agent."""
CONCURRENCY = 16
HTTP_PORT, HTTPS_PORT = 8500, 8501
SERVER_PORT, TLS_FOLLOWS = 8300, b"\x03"
PERMISSIONS = (
    "key:read key:write node:read node:write service:read service:write session:write agent:write event:write "
)
PERMISSIONS += "query:write keyring:write operator:write acl:write"


def run(context: Context) -> int:
    import datetime
    from concurrent.futures import ThreadPoolExecutor

    from pyconsul.gossip.member import ALIVE, FAILED
    from pyconsul_cli import critical_checks, dns_access, joined_clusters, sick_servers
    from pyconsul_cli.diagnostics import agent_notes, find, local_note, secured
    from pyconsul_cli.hints import hidden_results, leaderless
    from pyconsul_cli.history_note import history_note
    from pyconsul_cli.terminal import one_line
    from pyconsul_cli.way_back import way_back_notes

    context.no_arguments()
    client = context.client()
    if _is_out_of_service(client):
        return _explain_out_of_service(context, client)
    why = leaderless(client)
    if why:
        context.explain(f"There is no leader. {why}\n")
    try:
        told = client.get("/v1/agent/self").json_object()
        listing = client.get("/v1/agent/members")
        members = listing.json_objects()
        anonymous = _anonymous(client) if told["DebugConfig"].get("ACLsEnabled") and not why else []
        pools, notes = _gossip_keys(client, told)
        raft = client.request("GET", "/v1/operator/raft/configuration", [("stale", "")] if why else [])
        peers = len(raft.json_object()["Servers"] or ()) if raft.status == 200 else 0
    except StatusError as error:
        hint = "\nThis needs a token that may do everything (-token, CONSUL_HTTP_TOKEN)." if error.code == 403 else ""
        raise CommandError(f"Error querying agent: {error}{hint}") from error
    except ClientError as error:
        raise CommandError(f"Error querying agent: {error}") from error
    members.sort(key=lambda member: str(member["Name"]))
    alive = [member for member in members if member["Status"] == ALIVE]
    with ThreadPoolExecutor(CONCURRENCY) as threads:
        agents = list(threads.map(lambda member: _probe(client, member, told), alive))
    if failed := [member["Name"] for member in members if member["Status"] == FAILED]:
        notes.append(f"These agents have failed, and were not checked: {', '.join(failed)}.")
    if hidden := hidden_results(client, listing):
        notes.append("Agents for which this token lacks node:read were not checked.")
    if unreachable := [agent.name for agent in agents if agent.self_info is None]:
        names = ", ".join(unreachable)
        notes.append(f"The settings of {names} cannot be read from here. To check them, run doctor on those hosts.")
    own = str(told["DebugConfig"].get("Datacenter", ""))
    datacenters = _datacenters(client, own) if not why else {}
    if others := [name for name in datacenters if name != own]:
        notes.append(f"To check the agents in {', '.join(others)}, run doctor at one of them.")
    now = datetime.datetime.now(datetime.UTC)
    differences, replica_notes = _last_verification(client, has_leader=not why)
    not_alive = {member["Name"] for member in members if member["Status"] != ALIVE}
    findings = [*differences, *sick_servers.missing(members, has_leader=not why, sees_all=not hidden, peers=peers)]
    health_notes: list[str] = []
    if not why:
        for found, noted in (
            joined_clusters.examine(client, own, has_wan="serf_wan" in told["Stats"]),
            sick_servers.examine(client, bool(differences), not_alive),
            dns_access.examine(client, agents, lambda agent: _settings_of(client.settings, agent, told)),
        ):
            findings += found
            health_notes += noted
    health_notes += critical_checks.notes(client, stale=bool(why))
    findings += find(agents, pools, anonymous, now, datacenters, raft.warnings)
    for number, finding in enumerate(findings, 1):
        context.explain(f"{number}. {one_line(finding.what)}\n   {one_line(finding.remedy)}\n")
    if together := secured(findings):
        context.explain(f"{together}\n")
    format_notes = [] if why else way_back_notes(client)
    for note in (*replica_notes, *health_notes, *agent_notes(agents, datacenters), *format_notes):
        context.explain(f"Note: {one_line(note)}\n")
    if local := local_note(agents):
        context.explain(f"{one_line(local)}\n")
    if kept := history_note(client, [agent.self_info for agent in agents if agent.self_info is not None]):
        context.explain(f"{kept}\n")
    checked = ", ".join(agent.name for agent in agents) or "no agent"
    context.explain("\n".join(map(one_line, [f"Checked {checked}.", *notes])))
    context.explain(_summary(len(findings), has_leader=not why, is_complete=not notes))
    return PROBLEMS_FOUND if findings or why else 0


def _summary(count: int, *, has_leader: bool, is_complete: bool) -> str:
    if not has_leader:
        return "The cluster has no leader: see the first line. Run doctor again when it has one, for all checks."
    if count:
        return f"Found {count} problem{'s' if count > 1 else ''}: see above."
    return "No problems found." if is_complete else "No problems found, but not everything could be checked."


def _is_out_of_service(client: Client) -> bool:
    """Whether the agent serves nothing because its state differs. Its other responses say that there is no leader."""
    from pyconsul_cli.hint_tools import lookup_client

    try:
        with lookup_client(client) as lookup:
            response = lookup.request("GET", "/v1/status/ready")
    except ClientError:
        return False  # the command's other requests report an agent that cannot be reached
    return response.status == 503 and error_texts.DIVERGED.matches(response.body)


def _explain_out_of_service(context: Context, client: Client) -> int:
    """With ACLs, such a server resolves no token, so the tables stay unknown."""
    from pyconsul_cli.terminal import one_line
    from pyconsul_cli.verification import ASK_ANOTHER, REMEDY

    differences, _ = _last_verification(client)
    lines = [f"Nothing else was checked: {ASK_ANOTHER}", *(one_line(each.what) for each in differences), REMEDY]
    context.explain("\n".join(lines))
    return PROBLEMS_FOUND


def _last_verification(client: Client, *, has_leader: bool = True) -> tuple[list[Finding], list[str]]:
    """Findings and notes from the servers' last comparison of their state. It starts no new one."""
    from pyconsul_cli import verification
    from pyconsul_cli.diagnostics import Finding
    from pyconsul_cli.hint_tools import lookup_client

    try:
        with lookup_client(client) as lookup:
            response = lookup.request("GET", verification.PATH, [("stale", "")])
        if verification.is_unsupported(response):
            return [], []
        result = response.expect_ok().json_object()
    except ClientError as error:
        return [], [f"Whether all servers have the same state could not be read: {error}"]
    remedy = verification.REMEDY if has_leader else verification.LEADERLESS_REMEDY
    findings = [Finding(what, remedy) for what in verification.differences(result)]
    return findings, list(verification.notes(result))


def _gossip_keys(client: Client, self_info: Mapping[str, Any]) -> tuple[list[dict[str, Any]], list[str]]:
    """The keyrings by gossip pool, or a note that they are unavailable: all members must respond."""
    if self_info["Stats"]["serf_lan"]["encrypted"] != "true":
        return [], []
    try:
        return client.get("/v1/operator/keyring").json_objects(), []
    except StatusError as error:
        if error.code != 500:
            raise
        return [], ["Gossip keys were not compared: that needs a leader, and an answer from every agent."]


def _datacenters(client: Client, own: str) -> Datacenters:
    """Each datacenter's ACL replication status, or the error. It is empty where ACLs are disabled."""
    found: dict[str, Mapping[str, Any] | str] = {}
    try:
        names = client.get("/v1/catalog/datacenters").json_strings()
    except StatusError:
        return found
    for name in names:
        path = "/v1/acl/replication"
        try:
            found[name] = client.get(path, () if name == own else [("dc", name)]).json_object()
        except StatusError as error:
            if error.code == 401:  # ACLs are disabled
                found[name] = {}
            else:
                found[name] = error.body.decode(errors="replace").strip()
    return found


def _anonymous(client: Client) -> list[str]:
    """The names of the anonymous token's policies, roles and identities."""
    from pyconsul.acl.resolver import ANONYMOUS_ID

    token = client.get(f"/v1/acl/token/{ANONYMOUS_ID}").json_object()
    kinds = {"Policies": "Name", "Roles": "Name", "ServiceIdentities": "ServiceName", "NodeIdentities": "NodeName"}
    return [str(each.get(name)) for kind, name in kinds.items() for each in token.get(kind) or ()]


def _probe(client: Client, member: Mapping[str, Any], local_info: Mapping[str, Any]) -> AgentProbe:
    """Probes one member. ``local_info``: ``/v1/agent/self`` of the agent that the command talks to."""
    from pyconsul.formats import RELEASE_TAG
    from pyconsul_cli import listeners
    from pyconsul_cli.diagnostics import AgentProbe

    settings = client.settings
    name, address, tags = member["Name"], member["Addr"], member.get("Tags") or {}
    is_own = name == local_info["Member"]["Name"]
    told = dict(local_info) if is_own else _self_info_of(settings, address)
    is_hidden = told is not None and told.get("Member", {}).get("Name") != name  # by another agent on its host
    told = None if is_hidden else told
    ports = (told or local_info).get("DebugConfig", {})
    http, https = _port(ports.get("HTTPPort"), HTTP_PORT), _port(ports.get("HTTPSPort"), HTTPS_PORT)
    # A member's loopback address is of no use if the command runs on another host.
    host = settings.host if is_own and listeners.is_loopback(address) and not settings.socket_path else address
    anonymous_access = {}
    for scheme, port, names in (("http", http, listeners.HTTP), ("https", https, listeners.HTTPS)):
        found = listeners.exposed(ports, names) if told else None
        if found is None:
            is_local = listeners.is_loopback(address) and not is_own and not listeners.has_wildcard_listener(port)
            found = [] if is_hidden or is_local else [listeners.ListeningSocket(address, port)]
        results = (_allowed(client, scheme, host if each.is_wildcard else each.host, each.port) for each in found)
        anonymous_access[scheme] = next((result for result in results if result is not None), None)
    expiries = {https: _certificate_expiry(address, https, RELEASE_TAG in tags)}
    # Without TLS settings, our servers warn of the handshake, and Consul's show a certificate that they renew.
    tls = ports.get("TLS", {}).get("InternalRPC", {})
    has_tls = "use_tls" in tags or (RELEASE_TAG in tags and any(map(tls.get, ("CertFile", "CAFile", "CAPath"))))
    if tags.get("role") == "consul" and has_tls:
        server = int(tags.get("port", SERVER_PORT))
        expiries[server] = _certificate_expiry(address, server, RELEASE_TAG in tags, TLS_FOLLOWS)
    return AgentProbe(
        name,
        tags.get(RELEASE_TAG, ""),
        told,
        {scheme: permissions for scheme, permissions in anonymous_access.items() if permissions is not None},
        {port: end for port, end in expiries.items() if end is not None},
        member,
    )


def _settings_of(settings: Settings, agent: AgentProbe, local_info: Mapping[str, Any]) -> Settings:
    """How an agent that has told its settings is reached. As in ``_self_info_of``, only TLS carries the token."""
    from pyconsul.codec.host_port import join_host_port

    if agent.name == local_info["Member"]["Name"]:
        return settings
    other = settings.at(join_host_port(agent.member["Addr"], settings.connect_port))
    other.token, other.auth = settings.token if settings.scheme == "https" else "", ""
    return other


def _port(configured: object, default: int) -> int:
    """If it is disabled, the default port is probed: another agent may have it open."""
    return configured if isinstance(configured, int) and configured > 0 else default


def _client(address: str, scheme: str, port: int, token: str = "") -> Client:
    from pyconsul.client.http.client import Client
    from pyconsul.client.http.settings import Settings
    from pyconsul.codec.host_port import join_host_port

    client = Client(Settings(f"{scheme}://{join_host_port(address, port)}", token))
    client.settings.verify = False
    client.timeout_s = TIMEOUT_SECONDS
    return client


def _self_info_of(settings: Settings, address: str) -> dict[str, Any] | None:
    """Another agent's ``/v1/agent/self``, at the same port. The token is sent only over verified TLS."""
    encrypted = settings.scheme == "https"
    with _client(address, settings.scheme, settings.connect_port, settings.token if encrypted else "") as client:
        client.settings.tls_context = settings.tls_context
        client.settings.tls_server_name = settings.tls_server_name
        try:
            return client.get("/v1/agent/self").json_object()
        except ClientError:
            return None


def _allowed(own: Client, scheme: str, address: str, port: int) -> Sequence[str] | None:
    """What this port allows without a token; None if it cannot be reached. ``own``: the command's client."""
    from pyconsul_cli.diagnostics import DNS_ACCESS, EVERYTHING
    from pyconsul_cli.dns_access import wider_access
    from pyconsul_cli.output import to_json

    checks = [
        dict(zip(("Resource", "Access"), permission.split(":"), strict=True)) for permission in PERMISSIONS.split()
    ]
    with _client(address, scheme, port) as client:
        try:
            response = client.request("POST", "/v1/internal/acl/authorize", body=to_bytes(to_json(checks)))
            if response.status == 401:  # ACLs are disabled
                return EVERYTHING
            allowed = response.expect_ok().json_objects()
        except StatusError:
            return ()
        except ClientError:
            return None
        found = [f"{each['Resource']}:{each['Access']}" for each in allowed if each.get("Allow")]
        if found and set(found) <= DNS_ACCESS:
            try:
                found += wider_access(own, client)
            except (ClientError, KeyError):  # Consul before 1.12 does not expand tokens
                found.append("perhaps more (the token's rules cannot be read)")
    return found


def _certificate_expiry(address: str, port: int, is_ours: bool, first: bytes = b"") -> datetime.datetime | None:
    """``first``: the protocol byte to send before the handshake. None if there is no TLS.

    Our agents do not get the handshake's last message: they would warn that it has no certificate.
    """
    import ssl

    from cryptography import x509

    from pyconsul.client.http.dial import connect_tcp
    from pyconsul.client.http.errors import Failure

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    tls = context.wrap_bio(incoming, outgoing)
    try:
        with connect_tcp(address, port, TIMEOUT_SECONDS) as plain:
            plain.sendall(first)
            while True:
                try:
                    tls.do_handshake()
                    break
                except ssl.SSLWantReadError:
                    plain.sendall(outgoing.read())
                    if not incoming.write(plain.recv(65536)):
                        return None
            if not is_ours:
                plain.sendall(outgoing.read())
    except (Failure, OSError):
        return None
    data = tls.getpeercert(binary_form=True)
    return x509.load_der_x509_certificate(data).not_valid_after_utc if data else None


COMMANDS = {
    "doctor": CliCommand(
        run,
        sets="C",
        about="Checks the security and health of a running cluster, and prints a remedy for each finding. It queries "
        "the agents and probes their ports without a token, but changes nothing. With ACLs, it needs a management "
        "token. If there is no leader, it first explains why, and what to do.\n\n"
        "Security findings are ports that accept requests without a token (except on loopback and Unix sockets), "
        "unencrypted traffic, certificates that expire soon, old gossip keys, and permissions of the anonymous "
        "token.\n\n"
        "Health findings are servers that have failed, have a full or stalled disk, lag behind the leader, or had a "
        "different state in the last verification; a cluster that is left with two servers; and agents that cannot "
        "sync to the catalog, share a node name, or answer DNS with a deleted default token.\n\n"
        "Capacity findings are servers whose disk, memory or quota is nearly used up, or whose last Raft snapshot has "
        "failed. A note then names the largest table and key prefix. A server that cannot measure its disk is a "
        "finding, too: its data directory may be gone.\n\n"
        "Configuration findings are mixed versions of pyconsul, servers of another cluster or of Consul in the "
        "gossip pools, translate_wan_addrs on the servers only, and a primary_datacenter that is not in effect.\n\n"
        "Notes name the nodes and services with critical checks, what the token may not read, the servers that were "
        "not compared or were repaired, overdue backups, and Consul's agents. They also say whether ACLs hide all "
        "services from DNS, what a default token for DNS exposes, how long a downgrade remains possible after an "
        "upgrade, and who can read former values of keys for how long.\n\n"
        "It exits with 0 if there are no findings, with 2 if there are findings or there is no leader, and with 1 if "
        "the agent cannot be queried.",
        examples=("doctor", "doctor -http-addr=https://192.168.10.80:8501 -ca-file=secured/ca.pem"),
    )
}
