"""``pyconsul systemd``."""

from __future__ import annotations

import os

from pyconsul_cli.command import Command, Context
from pyconsul_cli.own_program import own_program

PROGRAM = "/usr/bin/pyconsul"
"""The placeholder in the unit file for the absolute path of the running program."""

HOMES = ("/home/", "/root/")


def run(context: Context) -> int:
    from pathlib import Path

    unit = Path(__file__).parents[1].joinpath("pyconsul.service").read_text(encoding="utf-8")
    program = own_program()
    private = next((path for path in (program[0], os.path.realpath(program[0])) if path.startswith(HOMES)), "")
    is_file = len(program) == 1
    if private:
        how = f"as {PROGRAM}" if is_file else "into /opt/pyconsul (python3 -m venv /opt/pyconsul)"
        context.err(
            f"Warning: {private} is in a home directory, which the service cannot read.\n"
            f"Install pyconsul for all users, for example {how}."
        )
    unit = unit.replace(PROGRAM, " ".join(program))
    if is_file:  # root unpacks it for the service's user
        unit = unit.replace("ExecStart=", f"ExecStartPre=+{program[0]} version\nExecStart=", 1)
    context.out(unit)
    return 0


COMMANDS = {
    "systemd": Command(
        run,
        about="Prints a systemd unit that runs an agent with the configuration files in /etc/pyconsul.d.",
        examples=("systemd > /etc/systemd/system/pyconsul.service",),
    )
}
