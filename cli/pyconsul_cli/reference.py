"""Renders all commands and their flags as Markdown, which packaging/reference.py puts into docs/reference/cli.md."""

import sys

from pyconsul_cli.command import CLIENT_FLAGS, SERVER_FLAGS, CliCommand
from pyconsul_cli.help import PROGRAM, command_list, flag_lines
from pyconsul_cli.registry import COMMANDS, load
from pyconsul_cli.terminal import WIDTH_MAX, wrap

COMMON = """\
## Common options

All commands that connect to an agent accept these flags. The name in capitals is an environment variable that you can
set instead of the flag.

```
{agent}
```

Most of those commands also accept `-datacenter` and `-stale`:

```
{server}
```

The commands without these two flags are {without_server}.

Some commands also accept `-namespace` and `-partition` (`CONSUL_NAMESPACE`, `CONSUL_PARTITION`), as their `-h` shows,
and pass the values on to the agent. Namespaces and admin partitions are features of Consul Enterprise, so leave these
flags out when the agent is pyconsul.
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
