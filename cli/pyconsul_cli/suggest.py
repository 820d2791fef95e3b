""" "Did you mean" suggestions for mistyped commands."""

lazy from collections.abc import Sequence
lazy from difflib import get_close_matches

from pyconsul_cli.registry import COMMANDS, GROUPS

SYNONYMS = (
    ("list", "ls", "keys"),
    ("delete", "rm", "del", "remove", "unset"),
    ("put", "set", "write", "create", "add", "new", "register"),
    ("get", "read", "cat", "show"),
    ("move", "mv", "rename"),
    ("copy", "cp"),
)
"""Groups of subcommand names that mean the same, in other programs or in pyconsul."""
ALIASES = {
    "kv list": "kv get -keys",
    "kv watch": "kv follow",
    "kv tail": "kv follow",
    "services list": "catalog services",
    "status": "members",
    "nodes": "members",
    "checks": "health",
    "check": "health",
    "catalog checks": "health",
    "catalog health": "health",
    "serve": "agent -dev",
    "run": "agent -dev",
    "dev": "agent -dev",
    "start": "agent",
    "server": "agent",
    "backup": "snapshot save",
    "restore": "snapshot restore",
    "leader": "operator raft list-peers",
}
"""Command names that users are likely to guess, mapped to the real command to suggest."""


def suggestion(word: str, group: str, behind: Sequence[str] = ()) -> str:
    """Returns the message for the unknown command ``word``, with a suggestion if there is one.

    ``group`` is the command group before ``word``, or "". ``behind`` holds the words after ``word``.
    """
    typed = f"{group} {word}".strip()
    found = " ".join([*group.split(), *behind, "-h"]) if word == "help" else _closest(word.lower(), group)
    return f"There is no command {typed}." + (f" Did you mean: pyconsul {found}?" if found else "")


def _closest(word: str, group: str) -> str:
    """Returns the command that the user probably meant by ``word``, or "" if none is similar."""
    prefix = f"{group} " if group else ""
    depth = group.count(" ") + 1 if group else 0
    names = sorted(
        {name.split(" ")[depth] for name in (*COMMANDS, *GROUPS) if name.startswith(prefix) and name != group}
    )
    alike = [word, *(other for family in SYNONYMS if word in family for other in family)]
    for candidate in alike:
        if f"{prefix}{candidate}" in ALIASES:
            return ALIASES[f"{prefix}{candidate}"]
        if candidate in names:
            return f"{prefix}{candidate}"
    if not group:
        for candidate in alike:
            if f"kv {candidate}" in COMMANDS or f"kv {candidate}" in ALIASES:
                return ALIASES.get(f"kv {candidate}", f"kv {candidate}")
    found = get_close_matches(word, names, n=1)
    return f"{prefix}{found[0]}" if found else ""
