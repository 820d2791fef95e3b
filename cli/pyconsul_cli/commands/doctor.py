"""``pyconsul doctor``: audits the security and the health of a running cluster, and prints findings with remedies."""

lazy import datetime
lazy from collections.abc import Iterable, Iterator

from pyconsul.client.http import error_texts
from pyconsul.client.http.errors import ClientError
from pyconsul_cli.command import CliCommand, Context
lazy from pyconsul.client.http.client import Client
lazy from pyconsul.gossip.member import ALIVE, FAILED
lazy from pyconsul_cli import critical_checks, dns_access, joined_clusters, sick_servers, verification
lazy from pyconsul_cli.cluster_facts import ClusterFacts, gather
lazy from pyconsul_cli.diagnostics import Finding, agent_notes, find, local_note, secured
lazy from pyconsul_cli.hint_tools import lookup_client
lazy from pyconsul_cli.hints import leaderless
lazy from pyconsul_cli.history_note import history_note
lazy from pyconsul_cli.probing import settings_of
lazy from pyconsul_cli.terminal import one_line
lazy from pyconsul_cli.verification import ASK_ANOTHER, REMEDY
lazy from pyconsul_cli.way_back import way_back_notes

PROBLEMS_FOUND = 2


def run(context: Context) -> int:
    context.no_arguments()
    client = context.client()
    if _is_out_of_service(client):
        return _explain_out_of_service(context, client)
    if no_leader_reason := leaderless(client):
        context.explain(f"There is no leader. {no_leader_reason}\n")
    facts = gather(client, has_leader=not no_leader_reason)
    findings: list[Finding] = []
    notes: list[str] = []
    for found, noted in _run_checks(client, facts):
        findings += found
        notes += noted
    _print_findings(context, findings)
    _print_notes(context, client, facts, notes)
    checked = ", ".join(agent.name for agent in facts.agents) or "no agent"
    unchecked = list(_unchecked(facts))
    context.explain("\n".join(map(one_line, [f"Checked {checked}.", *unchecked])))
    context.explain(_summary(len(findings), has_leader=facts.has_leader, is_complete=not unchecked))
    return PROBLEMS_FOUND if findings or not facts.has_leader else 0


def _run_checks(client: Client, facts: ClusterFacts) -> Iterator[tuple[Iterable[Finding], Iterable[str]]]:
    """Runs the checks in the order of the report, and yields the findings and the notes of each."""
    members, agents, has_leader = facts.members, facts.agents, facts.has_leader
    now = datetime.datetime.now(datetime.UTC)
    differences, notes = _last_verification(client, has_leader=has_leader)
    yield differences, notes
    missing = sick_servers.missing(
        members, has_leader=has_leader, sees_all=facts.sees_all_members, peers=facts.raft_peers
    )
    yield missing, []
    if has_leader:
        not_alive = {member["Name"] for member in members if member["Status"] != ALIVE}
        yield joined_clusters.examine(client, facts.datacenter, has_wan="serf_wan" in facts.self_info["Stats"])
        yield sick_servers.examine(client, bool(differences), not_alive)
        yield dns_access.examine(client, agents, lambda agent: settings_of(client.settings, agent, facts.self_info))
    yield [], critical_checks.notes(client, stale=not has_leader)
    yield find(agents, facts.keyrings or [], facts.anonymous_grants, now, facts.datacenters, facts.raft_warnings), []


def _print_findings(context: Context, findings: list[Finding]) -> None:
    for number, finding in enumerate(findings, 1):
        context.explain(f"{number}. {one_line(finding.what)}\n   {one_line(finding.remedy)}\n")
    if together := secured(findings):
        context.explain(f"{together}\n")


def _print_notes(context: Context, client: Client, facts: ClusterFacts, check_notes: list[str]) -> None:
    """Prints the notes of the checks, followed by notes on the agents, on downgrades and on the history of keys."""
    format_notes = way_back_notes(client) if facts.has_leader else []
    for note in (*check_notes, *agent_notes(facts.agents, facts.datacenters), *format_notes):
        context.explain(f"Note: {one_line(note)}\n")
    if local := local_note(facts.agents):
        context.explain(f"{one_line(local)}\n")
    if kept := history_note(client, [agent.self_info for agent in facts.agents if agent.self_info is not None]):
        context.explain(f"{kept}\n")


def _unchecked(facts: ClusterFacts) -> Iterator[str]:
    """Yields a line for each part of the cluster that could not be checked."""
    if facts.keyrings is None:
        yield "Gossip keys were not compared: that needs a leader, and an answer from every agent."
    if failed := [member["Name"] for member in facts.members if member["Status"] == FAILED]:
        yield f"These agents have failed, and were not checked: {', '.join(failed)}."
    if not facts.sees_all_members:
        yield "Agents for which this token lacks node:read were not checked."
    if unreachable := [agent.name for agent in facts.agents if agent.self_info is None]:
        names = ", ".join(unreachable)
        yield f"The settings of {names} cannot be read from here. To check them, run doctor on those hosts."
    if withheld := [agent.name for agent in facts.agents if agent.lacks_token]:
        yield (
            f"The token was not sent to {', '.join(withheld)}, because other agents get it only over HTTPS with a "
            "verified certificate. To send it, use an https:// address with -ca-file, and unset CONSUL_HTTP_SSL_VERIFY."
        )
    if others := [name for name in facts.datacenters if name != facts.datacenter]:
        yield f"To check the agents in {', '.join(others)}, run doctor at one of them."


def _summary(count: int, *, has_leader: bool, is_complete: bool) -> str:
    if not has_leader:
        return "The cluster has no leader: see the first line. Run doctor again when it has one, for all checks."
    if count:
        return f"Found {count} problem{'s' if count > 1 else ''}: see above."
    return "No problems found." if is_complete else "No problems found, but not everything could be checked."


def _is_out_of_service(client: Client) -> bool:
    """Returns whether the agent is a server that refuses requests because its state has diverged from the others'.

    This asks the readiness endpoint, because such a server answers ordinary requests by claiming that there is no
    leader.
    """
    try:
        with lookup_client(client) as lookup:
            response = lookup.request("GET", "/v1/status/ready")
    except ClientError:
        return False  # the command's other requests report an agent that cannot be reached
    return response.status == 503 and error_texts.DIVERGED.matches(response.body)


def _explain_out_of_service(context: Context, client: Client) -> int:
    """Prints the report for a server whose state has diverged, and returns the exit code.

    With ACLs, such a server cannot resolve any token, so the report cannot name the tables that differ.
    """
    differences, _ = _last_verification(client)
    lines = [f"Nothing else was checked: {ASK_ANOTHER}", *(one_line(each.what) for each in differences), REMEDY]
    context.explain("\n".join(lines))
    return PROBLEMS_FOUND


def _last_verification(client: Client, *, has_leader: bool = True) -> tuple[list[Finding], list[str]]:
    """Returns findings and notes from the servers' last comparison of their state, without starting a new one."""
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


COMMANDS = {
    "doctor": CliCommand(
        run,
        sets="C",
        about="Checks the security and health of a running cluster, and prints a remedy for each finding. The command "
        "changes nothing. With ACLs, it needs a management token, which it sends to other agents only over verified "
        "HTTPS. It also sends requests without a token to the agents' ports, to learn what strangers can do. If there "
        "is no leader, it first explains why, and what to do.\n\n"
        "Security findings are ports that accept requests without a token (except on loopback and Unix sockets), "
        "unencrypted traffic, certificates that expire soon, old gossip keys, and permissions of the anonymous "
        "token.\n\n"
        "Health findings are servers that have failed, have a full or stalled disk, or lag behind the leader, and a "
        "cluster that is left with two servers. A server is also a finding if it differed when the servers last "
        "compared their data. An agent is a finding if it cannot sync to the catalog, if another agent has its node "
        "name, or if the token that its DNS uses was deleted.\n\n"
        "Capacity findings are servers whose disk, memory or quota is nearly used up, or whose last Raft snapshot has "
        "failed. The command then names the largest key prefix and the largest kind of record. A server that cannot "
        "measure its disk is a finding: its data directory may be gone.\n\n"
        "Configuration findings are mixed versions of pyconsul, agents of Consul 1.19 or later, and servers of another "
        "cluster or of Consul in the gossip pools. "
        "Two more concern settings: client agents that lack translate_wan_addrs although the servers "
        "have it, and a primary_datacenter that the servers ignore because their datacenter has data of its own.\n\n"
        "Notes follow the findings, and do not change the exit code. They name the nodes and services with critical "
        "checks, overdue backups, agents that run Consul, and what the command's token may not read. They name the "
        "servers whose data was repaired, could not be compared, or was copied aside. They say whether ACLs "
        "hide all services from DNS, and what a default token lets anybody read over HTTP. They also "
        "say how long a downgrade remains possible after an upgrade, and who can read the former values of keys for "
        "how long.\n\n"
        "The command exits with 0 if there are no findings, with 2 if there are findings or there is no leader, and "
        "with 1 if the agent cannot be queried.",
        examples=("doctor", "doctor -http-addr=https://192.168.10.80:8501 -ca-file=secured/ca.pem"),
    )
}
