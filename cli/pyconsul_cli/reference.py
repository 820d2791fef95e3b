"""Renders all commands and their flags as Markdown, which packaging/reference.py puts into docs/reference/cli.md."""

from __future__ import annotations

import sys

from pyconsul_cli.command import CLIENT_FLAGS, SERVER_FLAGS, CliCommand
from pyconsul_cli.help import PROGRAM, command_list, flag_lines
from pyconsul_cli.registry import COMMANDS, load
from pyconsul_cli.terminal import WIDTH_MAX, wrap

COMMON = """\
## Common options

All commands that connect to an agent accept these flags. The name in capitals is the flag's environment variable.

```
{agent}
```

These commands also accept `-datacenter` and `-stale`, except for {without_server}:

```
{server}
```

Where Consul has `-namespace` and `-partition`, they are accepted, too (`CONSUL_NAMESPACE`, `CONSUL_PARTITION`).
Namespaces and admin partitions are features of Consul Enterprise, which pyconsul's agents do not have.
"""


def common_options() -> str:
    asking = {name: load(name).sets for name in COMMANDS if "C" in load(name).sets}
    without_server = [f"`{name}`" for name, sets in asking.items() if "S" not in sets]
    return COMMON.format(
        agent=flag_lines(CLIENT_FLAGS),
        server=flag_lines(SERVER_FLAGS),
        without_server=f"{', '.join(without_server[:-1])} and {without_server[-1]}",
    )


def section(command: CliCommand) -> str:
    """Returns one command's reference text: its description, usage, examples, and flags other than the common ones."""
    parts = [wrap(command.about, WIDTH_MAX)]
    usage = [f"{PROGRAM} {command.name} [options] {command.usage}"] if command.usage else []
    parts.append("\n".join([*usage, *(f"$ {PROGRAM} {example}" for example in command.examples)]))
    parts.append(flag_lines(command.own_flags) if command.own_flags else "")
    return "\n\n".join(filter(None, parts))


def markdown() -> str:
    parts = [common_options(), f"## Commands\n\n```\n{command_list().rstrip()}\n```\n"]
    parts += [f"## {name}\n\n```\n{section(load(name))}\n```\n" for name in COMMANDS]
    return "\n".join(parts)


if __name__ == "__main__":
    sys.stdout.write(markdown())
