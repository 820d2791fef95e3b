"""The ``pyconsul keygen`` command, which prints a new gossip encryption key."""

from os import urandom
lazy from base64 import b64encode

from pyconsul_cli.command import CliCommand, Context

KEY_SIZE = 32


def new_key() -> str:
    return b64encode(urandom(KEY_SIZE)).decode("ascii")


def run(context: Context) -> int:
    context.out(new_key())
    return 0


COMMANDS = {
    "keygen": CliCommand(
        run,
        about="Prints a new random gossip encryption key: 32 bytes in base64. Give it to every agent of a new cluster "
        "as -encrypt, or add it to a running one with 'keyring -install'.",
        examples=("keygen",),
    )
}
