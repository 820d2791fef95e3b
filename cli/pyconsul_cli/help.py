"""Help texts, generated from the declarations that parse the flags. Imported only when help is needed."""

from collections.abc import Sequence

from pyconsul.codec.go_flags import BOOL, Flag
from pyconsul_cli.command import CliCommand
from pyconsul_cli.registry import COMMANDS, GROUPS, TASKS, synopsis
from pyconsul_cli.terminal import WIDTH_MAX, wrap

PROGRAM = "pyconsul"
FIRST_STEP = f"""\
To try it out, start a server in memory, and use it from a second terminal:
  {PROGRAM} agent -dev
  {PROGRAM} kv put greeting hello

"{PROGRAM} COMMAND -h" explains a command.
The manual is in pyconsul's source, and begins at docs/README.md.
"""


def command_list(width: int = WIDTH_MAX) -> str:
    """Returns the top-level help: the usage line, the commands by task, and a first step."""
    usage = f"Usage: {PROGRAM} [--version] [--help] <command> [<args>]\n"
    longest = max(len(name) for names in TASKS.values() for name in names)
    tasks = [f"{task}:\n{_table(names, '', longest, width)}" for task, names in TASKS.items()]
    return "\n".join([usage, *tasks, FIRST_STEP])


def group_help(group: str, width: int = WIDTH_MAX) -> str:
    depth = group.count(" ") + 2
    names = sorted(
        name
        for name in {" ".join(name.split(" ")[:depth]) for name in (*COMMANDS, *GROUPS) if name.startswith(group + " ")}
    )
    text = f"Usage: {PROGRAM} {group} <subcommand> [options] [args]\n\n{wrap(GROUPS[group][1], width, '  ')}\n"
    prefix = f"{group} "
    return f"{text}\nSubcommands:\n{_table(names, prefix, max(map(len, names)) - len(prefix), width)}".rstrip("\n")


def _table(names: Sequence[str], prefix: str, name_width: int, width: int) -> str:
    indent = " " * (name_width + 8)
    return "".join(
        f"    {name.removeprefix(prefix)}".ljust(len(indent)) + wrap(synopsis(name), width, indent).lstrip() + "\n"
        for name in names
    )


def command_help(command: CliCommand, width: int = WIDTH_MAX) -> str:
    usage = f" {command.usage}" if command.usage else ""
    options = " [options]" if len(command.flags) else ""
    parts = [f"Usage: {PROGRAM} {command.name}{options}{usage}", wrap(command.about, width, "  ")]
    if command.examples:
        label = "Example" if len(command.examples) == 1 else "Examples"
        parts.append("\n".join([f"  {label}:", *(f"    $ {PROGRAM} {example}" for example in command.examples)]))
    if command.own_flags:
        parts.append(f"Command options:\n{flag_lines(command.own_flags, width)}")
    if command.common_flags:
        parts.append(f"Options of all commands that ask an agent:\n{flag_lines(command.common_flags, width)}")
    return "\n\n".join(parts)


def flag_list(command: CliCommand, width: int = WIDTH_MAX) -> str:
    """Returns the sorted list of flags that is printed after a flag error, or "" for a command without flags."""
    return flag_lines(sorted(command.flags, key=lambda flag: flag.name), width) if len(command.flags) else ""


def flag_lines(flags: list[Flag] | tuple[Flag, ...], width: int = WIDTH_MAX) -> str:
    names = [f"  -{flag.name}" + ("" if flag.type == BOOL else f"=<{flag.value_name}>") for flag in flags]
    indent = " " * (min(max(len(name) for name in names), 30) + 2)
    lines = []
    for flag, name in zip(flags, names, strict=True):
        default = flag.default_text()
        text = flag.help + (f" (default {default})" if default else "")
        head = name.ljust(len(indent)) if len(name) + 2 <= len(indent) else f"{name}\n{indent}"
        lines.append(head + wrap(text, width, indent).lstrip())
    return "\n".join(lines)
