"""Compares the configuration of each old server with that of each new server before a migration.

One pair would not be enough: agents call all servers, and each server has its own configuration.
"""

from contextlib import suppress
from copy import copy
from typing import NamedTuple

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
from pyconsul.client.http.settings import Settings
from pyconsul_cli.migration.cluster import OTHER_HOST_TIMEOUT_SECONDS, ClusterView, at_host, authorize, inspect_cluster
from pyconsul_cli.migration.settings import Values
from pyconsul_cli.migration.settings_check import OLD_SERVERS, compare_settings, compared_values
from pyconsul_cli.migration.verdict import Verdict, names


class MigratedServer(NamedTuple):
    """The parts of one server's configuration that a migration compares.

    ``default_token`` is the secret ID in ``acl.tokens.default``. It is "" if none is set, and None if the configured
    token does not exist in the server's state.
    """

    settings: Values
    default_token: str | None
    has_watches: bool


def compare_servers(source: Settings, target: Settings, old: ClusterView, new: ClusterView) -> Verdict:
    """Queries the servers of both clusters and returns the differences in their settings that matter.

    Unreachable servers are listed as unchecked, except for the two that ``source`` and ``target`` point at. Raises
    ClientError if a request to ``source`` or ``target`` fails.
    """
    found = _ask_servers(source, old), _ask_servers(target, new)
    verdict = compare(*found)
    for cluster, asked in zip((old, new), found, strict=True):
        if unasked := sorted(cluster.servers.keys() - asked.keys()):
            verdict.unchecked.append(
                f"the settings of {names(unasked)} are unknown, because their HTTP API cannot be asked from here: see "
                f"that they are those of {cluster.name}, or set their client_addr"
            )
    return verdict


def compare(old: dict[str, MigratedServer], new: dict[str, MigratedServer]) -> Verdict:
    verdict = Verdict()
    for theirs, old_names in _alike(old):
        for ours, new_names in _alike(new):
            old_name = OLD_SERVERS if len(old_names) == len(old) else names(old_names)
            verdict.add(compare_settings(theirs, ours, names(new_names), old_name))
    tokens = {server.default_token for server in old.values()} - {"", None}
    if other := [name for name, server in new.items() if server.default_token not in {"", None, *tokens}]:
        verdict.blockers.append(
            f"acl.tokens.default of {names(other)} is not that of the old servers: requests without a token would get "
            "its permissions"
        )
    if tokens and (lacking := [name for name, server in new.items() if server.default_token == ""]):
        verdict.losses.append(
            f"{names(lacking)} lack the old servers' acl.tokens.default: their DNS, and HTTP without a token, see less"
        )
    if not any(server.has_watches for server in new.values()):
        verdict.losses += [
            f"the watches of {name} end with that server: copy them to a new one"
            for name, server in old.items()
            if server.has_watches
        ]
    return verdict


def _alike(servers: dict[str, MigratedServer]) -> list[tuple[Values, list[str]]]:
    """Groups the servers whose compared settings are equal, and returns each group's settings and server names."""
    groups: dict[tuple[str, ...], tuple[Values, list[str]]] = {}
    for name, server in servers.items():
        groups.setdefault(compared_values(server.settings), (server.settings, []))[1].append(name)
    return list(groups.values())


def _ask_servers(settings: Settings, cluster: ClusterView) -> dict[str, MigratedServer]:
    """Returns, by name, the configuration of each server whose HTTP API is reachable on the port in ``settings``."""
    found = {cluster.name: _server(settings, cluster)}
    for name in cluster.servers.keys() - {cluster.name}:
        with suppress(ClientError), Client(at_host(settings, cluster.servers[name].host)) as client:
            client.timeout_s = OTHER_HOST_TIMEOUT_SECONDS
            if (other := inspect_cluster(client)).name == name:
                found[name] = _server(client.settings, other)
    return dict(sorted(found.items()))


def _server(settings: Settings, seen: ClusterView) -> MigratedServer:
    token = _default_token(settings) if seen.settings.get("acl.enabled") else ""
    return MigratedServer(seen.settings, token, bool(seen.debug_config.get("Watches")))


def _default_token(settings: Settings) -> str | None:
    """Finds a server's default ACL token by a request without a token, since ``DebugConfig`` hides whether it has one.

    Returns the secret ID, "" if none is set, or None if the configured token does not exist.
    """
    settings = copy(settings)
    settings.token = ""
    with Client(settings) as client:
        response = client.request("GET", "/v1/acl/token/self")
        if response.status != 200:
            return None if authorize(client, ["acl"]).status == 403 else ""
    secret: str = response.json_object()["SecretID"]
    return "" if secret == "anonymous" else secret
