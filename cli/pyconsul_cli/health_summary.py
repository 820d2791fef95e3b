"""Reads the servers' health summary, and puts it into the sentences with which ``pyconsul health`` begins."""

lazy from datetime import datetime
lazy from typing import Any

from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul.model.healthy import is_healthy
lazy from pyconsul.client.http.client import Client
lazy from pyconsul_cli.command import Context

type Fields = dict[str, Any]

LINES_MAX = 10
"""The number of lines to which the lists of degraded services and of flapping checks are cut. Outages are never cut."""
NO_SUMMARY = "Affected services and times are not shown: they need an agent and servers of pyconsul."
NO_TIMES = "The servers record no times before data format 5. See: pyconsul operator autopilot state"


def read_summary(context: Context, client: Client) -> Fields:
    """Fetches the servers' summary of unhealthy services and flapping checks.

    Returns an empty dict on errors, since the command's list of checks and its exit code do not depend on the summary.
    """
    query = [(name, value) for name in ("service", "node") if (value := context.flags.string(name))]
    try:
        summary = client.get("/v1/internal/ui/health-summary", query).json_object()
    except ClientError as error:
        is_missing = isinstance(error, StatusError) and error.code in (404, 501)
        context.hint(NO_SUMMARY if is_missing else f"Affected services and times cannot be read: {error}")
        return {}
    if summary.get("Checks") and not summary["RecordsTimes"]:
        context.hint(NO_TIMES)
    return summary


def summary_lines(summary: Fields, status: str, *, is_partial: bool, is_whole: bool) -> list[str]:
    """Formats a health summary as one sentence for each outage, degraded service and flapping check.

    A non-empty ``status`` selects the checks with that status, and the services with such an instance. ``is_partial``
    says that ACLs may hide instances. With ``is_whole``, long lists are not truncated.
    """
    services = [each for each in summary.get("Services", ()) if not status or each[status.capitalize()]]
    lines = [_outage(each, is_partial) for each in services if not each["Passing"]]
    degraded = [_degraded(each) for each in services if each["Passing"]]
    checks = summary.get("Checks", ())
    flapping = [each for each in checks if each["Flapping"] and status in ("", known_status(each["Status"]))]
    for some, what in ((degraded, "services are degraded"), (sorted(map(_flapping, flapping)), "checks are flapping")):
        is_cut = not is_whole and len(some) > LINES_MAX + 1
        lines += [*some[:LINES_MAX], f"{len(some) - LINES_MAX:,} more {what}; -detailed lists them"] if is_cut else some
    return lines


def known_status(status: str) -> str:
    """Returns passing, warning or critical for a check's status, which may be any text, as discovery judges it."""
    if is_healthy([status], only_passing=True):
        return "passing"
    return "warning" if is_healthy([status], only_passing=False) else "critical"


def since(time: str | None) -> str:
    """Formats a timestamp as " since 14:02" in local time, with the date unless it is today. Returns "" for None."""
    if not time:
        return ""
    local = datetime.fromisoformat(time).astimezone()
    return local.strftime(" since %H:%M" if local.date() == datetime.now().date() else " since %Y-%m-%d %H:%M")


def _outage(service: Fields, is_partial: bool) -> str:
    """Returns the sentence for a service that has no passing instance.

    A service with a ``Since`` time has no instances that ACLs hide, so it needs no caveat about the token.
    """
    when = since(service["Since"]) or (" that the token may see" if is_partial else "")
    return f"{service['Name']} has no passing instance{when} ({_counts(service)})"


def _degraded(service: Fields) -> str:
    share = f"{service['Passing']:,} of {service['Instances']:,}"
    return f"{service['Name']} is degraded: {share} instances passing ({_counts(service)})"


def _counts(service: Fields) -> str:
    words = {"Critical": "critical", "Warning": "warning", "Maintenance": "in maintenance"}
    return ", ".join(f"{service[field]:,} {word}" for field, word in words.items() if service[field])


def _flapping(check: Fields) -> str:
    subject = f"{check['ServiceID']} on {check['Node']}" if check["ServiceID"] else f"Node {check['Node']}"
    changes = f"changed {check['Flapping']['Changes']} times{since(check['Flapping']['Since'])}"
    return f"{subject} is flapping: {check['Name'] or check['CheckID']} {changes}, and is {check['Status']} now"
