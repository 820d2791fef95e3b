"""The ``pyconsul systemd`` command, which prints a systemd unit for this installation."""

import os
lazy from pathlib import Path

from pyconsul.codec.go_flags import BOOL, Flag
from pyconsul_cli.command import CliCommand, Context
from pyconsul_cli.own_program import own_program
lazy from pyconsul.codec.unit_file import command_line

CONSUL_CONFIGURATION = "/etc/consul.d"

HOMES = ("/home/", "/root/")


def run(context: Context) -> int:
    name = "consul" if context.flags.boolean("consul") else "pyconsul"
    unit = Path(__file__).parents[1].joinpath(f"{name}.service").read_text(encoding="utf-8")
    placeholder = f"/usr/bin/{name}"  # This path in the template is replaced by the running program's.
    program = own_program()
    private = next((path for path in (program[0], os.path.realpath(program[0])) if path.startswith(HOMES)), "")
    is_file = len(program) == 1
    if private:
        how = f"as {placeholder}" if is_file else "into /opt/pyconsul (python3 -m venv /opt/pyconsul)"
        context.err(
            f"Warning: {private} is in a home directory, which the service cannot read.\n"
            f"Install pyconsul for all users, for example {how}."
        )
    if name != "consul" and os.path.isdir(CONSUL_CONFIGURATION):
        context.err(
            f"Warning: this unit does not read {CONSUL_CONFIGURATION}. That of `pyconsul systemd -consul` does."
        )
    unit = unit.replace(placeholder, command_line(program))
    # The single-file executable unpacks itself when it runs, so root runs it first on behalf of the service's user.
    if is_file:
        unit = unit.replace("ExecStart=", f"ExecStartPre=+{command_line(program)} version\nExecStart=", 1)
    context.out(unit)
    return 0


COMMANDS = {
    "systemd": CliCommand(
        run,
        flags=(
            Flag(
                "consul",
                BOOL,
                "Print a unit that replaces Consul's: it reads /etc/consul.d and runs as the user consul.",
            ),
        ),
        about="Prints a systemd unit that runs this installation of pyconsul as an agent, with the configuration "
        "files in /etc/pyconsul.d. It does not install the unit.",
        examples=(
            "systemd > /etc/systemd/system/pyconsul.service",
            "systemd -consul > /etc/systemd/system/consul.service",
        ),
    )
}
