"""Renders all commands and their flags as Markdown, which packaging/reference.py puts into docs/reference/cli.md."""

import sys
from collections.abc import Sequence

from pyconsul.codec.go_flags import Flag
from pyconsul.config.flags import key_of_flag
from pyconsul_cli.command import CLIENT_FLAGS, SERVER_FLAGS, CliCommand
from pyconsul_cli.help import PROGRAM, flag_lines
from pyconsul_cli.registry import COMMANDS, TASKS, load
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


def section(command: CliCommand, earlier: Sequence[CliCommand]) -> str:
    """Returns one command's reference: its description, usage, examples, and flags other than the common ones.

    Flags that the configuration reference or one of the ``earlier`` commands describes are only named.
    """
    if command.name == "agent":
        named = [flag for flag in command.own_flags if key_of_flag(flag.name)]
        lead = "These flags set [configuration keys](configuration.md#flags)"
    else:
        siblings = [each for each in earlier if _group(each) == _group(command)]
        named, sibling = max(
            ((_shared(command, each), each.name) for each in siblings), key=lambda pair: len(pair[0]), default=([], "")
        )
        lead = f"As for {_link(sibling)}"
    named = named if len(named) > 1 else []
    described = [flag for flag in command.own_flags if flag not in named]
    flags = flag_lines(described) if described else ""
    usage = [f"{PROGRAM} {command.name} [options] {command.usage}"] if command.usage else []
    examples = "\n".join([*usage, *(f"$ {PROGRAM} {example}" for example in command.examples)])
    text = "\n\n".join(filter(None, [wrap(command.about, WIDTH_MAX), examples, flags]))
    rest = f"\n{lead}: {', '.join(f'`-{flag.name}`' for flag in named)}.\n" if named else ""
    return f"## {command.name}\n\n```\n{text}\n```\n{rest}"


def _group(command: CliCommand) -> str:
    return command.name.rpartition(" ")[0] or command.name


def _shared(command: CliCommand, other: CliCommand) -> list[Flag]:
    """Returns the flags of ``command`` that have the same description in ``other``."""
    described = {flag_lines([flag]) for flag in other.own_flags}
    return [flag for flag in command.own_flags if flag_lines([flag]) in described]


def _link(name: str) -> str:
    """Returns a link to a command's section, or for a group of commands to that of its first."""
    first = next((each for each in COMMANDS if f"{each} ".startswith(f"{name} ")), "")
    return f"[`{name}`](#{first.replace(' ', '-')})"


def markdown() -> str:
    tasks = "".join(f"| {task} | {', '.join(map(_link, names))} |\n" for task, names in TASKS.items())
    commands = [load(name) for name in COMMANDS]
    sections = [section(command, commands[:at]) for at, command in enumerate(commands)]
    return "\n".join([common_options(), f"## Commands\n\n| task | commands |\n| --- | --- |\n{tasks}", *sections])


if __name__ == "__main__":
    sys.stdout.write(markdown())
