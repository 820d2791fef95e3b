"""The notes of ``doctor`` on nodes and services that have critical checks."""

from collections.abc import Iterator

from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import ClientError
from pyconsul.model.catalog import NODE_MAINTENANCE, SERVICE_MAINTENANCE
from pyconsul_cli.hint_tools import lookup_client
from pyconsul_cli.hints import hidden_results

PATH = "/v1/health/state/critical"
NAMES_MAX = 10
MAINTENANCE = (NODE_MAINTENANCE, SERVICE_MAINTENANCE)
HIDDEN = "More nodes or services may be failing than this token may read. It needs node:read and service:read for all."


def notes(client: Client, *, stale: bool) -> Iterator[str]:
    """Yields notes that name the nodes and services with critical checks.

    Maintenance mode is deliberate, and so is not reported. ``stale`` allows a stale read, for a cluster with no leader.
    """
    try:
        with lookup_client(client) as lookup:
            response = lookup.get(PATH, [("stale", "")] if stale else [])
        checks = [check for check in response.json_objects() if not check["CheckID"].startswith(MAINTENANCE)]
    except ClientError as error:
        yield f"Whether nodes and services are healthy could not be read: {error}"
        return
    see = f"See pyconsul health{' -stale' if stale else ''}."
    if nodes := {check["Node"] for check in checks if not check["ServiceName"]}:
        yield f"These nodes are critical, and so are all services on them: {_listed(nodes)}. {see}"
    if services := {check["ServiceName"] for check in checks} - {""}:
        yield f"These services have instances with a critical check: {_listed(services)}. {see}"
    if hidden_results(client, response):
        yield HIDDEN


def _listed(names: set[str]) -> str:
    more = f" and {len(names) - NAMES_MAX} more" if len(names) > NAMES_MAX else ""
    return ", ".join(sorted(names)[:NAMES_MAX]) + more
