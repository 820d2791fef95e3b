"""OS service checks: whether a systemd unit is active."""

from pyconsul.local.check_script import run_program
from pyconsul.local.definitions import CheckDefinition, StatusAndOutput
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING

TRANSITIONAL = ("activating", "deactivating", "maintenance")


def why_not() -> str:
    """Returns why this host cannot run OS service checks, or "" if it can."""
    from shutil import which

    return "" if which("systemctl") else "there is no systemctl on this host"


async def run_os_service(definition: CheckDefinition, timeout_seconds: float) -> StatusAndOutput:
    name = definition.os_service
    args = ["systemctl", "is-active", "--", name]
    status, output = await run_program(definition, args, timeout_seconds)
    state = output.strip()
    if status == PASSING:
        return PASSING, f'Service "{name}" is healthy'
    if not state.isalpha():  # systemctl has printed an error message instead of the unit's state.
        return CRITICAL, output
    return WARNING if state in TRANSITIONAL else CRITICAL, f'Service "{name}" is {state}'
