"""docs/compatibility.md lists every endpoint, command and flag that pyconsul adds to Consul 1.16.1.

It also lists the endpoints and commands that pyconsul lacks. An addition may be named in any subsection of "Additions",
so a new subsection needs no change here. To correct the page, edit and run write_compatibility.py.
"""

import re
import tomllib
from pathlib import Path

from compat.replay.write_compatibility import PAGE
from pyconsul.api.routes import ROUTES
from pyconsul.config.flags import AGENT_FLAGS
from pyconsul_cli.command import CLIENT_FLAGS
from pyconsul_cli.registry import COMMANDS, load

CONSUL = tomllib.loads(Path(__file__).with_name("consul_names.toml").read_text("utf-8"))


def listed(start: str, end: str) -> set[str]:
    """The names in backticks between two texts of the page."""
    _, found, rest = PAGE.read_text("utf-8").partition(start)
    assert found, f"{PAGE.name} lacks {start!r}"
    return {" ".join(name.split()) for name in re.findall("`([^`]+)`", rest.partition(end)[0])}


def listed_additions() -> set[str]:
    return listed("\n## Additions\n", "\n## ")


def topmost(names: set[str], separator: str) -> set[str]:
    """Omits the subcommands or subpaths of other names."""
    return {name for name in names if not any(name.startswith(other + separator) for other in names)}


def flags_of(name: str) -> set[str]:
    """The flags of one of our commands, except those of the connection to the agent."""
    command = load(name)
    flags = AGENT_FLAGS if name == "agent" else (*command.own_flags, *command.common_flags)
    return {flag.name for flag in flags if flag not in CLIENT_FLAGS}


def test_the_compatibility_page_lists_all_added_and_missing_endpoints() -> None:
    consuls = set(CONSUL["routes"])
    ours = {route.path.decode().rstrip("/") for route in ROUTES if route.path.startswith(b"/v1/")}
    assert ours - consuls - listed_additions() == set(), "the page lacks these added endpoints"
    assert listed("# Added endpoints", "\n#") <= ours - consuls
    assert listed("These endpoints return 404:", "\n\n") == topmost(consuls - ours, "/")


def test_the_compatibility_page_lists_all_added_and_missing_commands() -> None:
    consuls, ours = set(CONSUL["commands"]), set(COMMANDS)
    assert topmost(ours - consuls, " ") - listed_additions() == set(), "the page lacks these added commands"
    assert listed("# Added commands", "\n#") <= ours - consuls
    assert listed("These commands do not exist:", "\n\n") == consuls - ours


def test_the_compatibility_page_lists_all_flags_that_are_added_to_consuls_commands() -> None:
    added = {
        f"{name} -{flag}"
        for name, consuls in CONSUL["commands"].items()
        if name in COMMANDS
        for flag in flags_of(name) - set(consuls.split())
    }
    assert added - listed_additions() == set(), "the page lacks these added flags"
    assert {name for name in listed("# Added parameters, flags and settings", "\n#") if " -" in name} <= added
