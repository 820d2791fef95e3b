"""``pyconsul login`` exchanges a bearer token for an ACL token by an auth method; ``logout`` revokes the ACL token."""

import os
lazy from contextlib import suppress

from pyconsul.codec.go_flags import PAIRS, STRING, Flag
from pyconsul.system.oserrors import go_error
from pyconsul.system.text_files import read_text
from pyconsul_cli.acl_flags import json_body
from pyconsul_cli.command import CliCommand, CommandError, Context, failing
lazy from pyconsul_cli.atomic_file import atomic_file


def login(context: Context) -> int:
    flags = context.flags
    method, bearer_file, sink = (flags.string(name) for name in ("method", "bearer-token-file", "token-sink-file"))
    for name, value in (("method", method), ("token-sink-file", sink), ("bearer-token-file", bearer_file)):
        if not value:
            raise CommandError(f"Missing required '-{name}' flag")
    try:
        with failing("Error reading bearer token"):
            bearer = read_text(bearer_file).strip()
    except OSError as error:
        raise CommandError(go_error("open", bearer_file, error)) from error
    if not bearer:
        raise CommandError(f"No bearer token found in {bearer_file}")
    body = json_body({"AuthMethod": method, "BearerToken": bearer, "Meta": flags.pairs("meta")})
    with failing("Error logging in"):
        token = context.client().request("POST", "/v1/acl/login", (), body).expect_ok().json_object()
    _write_secret(sink, token["SecretID"])
    return 0


def logout(context: Context) -> int:
    with failing("Error destroying token"):
        context.client().request("POST", "/v1/acl/logout", (), b"").expect_ok()
    return 0


def _write_secret(path: str, secret: str) -> None:
    """Writes a token's secret ID to ``path`` atomically, with mode 0600, and creates the folder if it is missing.

    A symlink is not followed, because the program that reads the token could point it at any file.
    """
    try:
        with suppress(FileExistsError):  # If it is not a folder, opening the file reports that.
            os.makedirs(os.path.dirname(path) or os.curdir, 0o700, exist_ok=True)
        with atomic_file(path, follow_symlink=False) as file:
            file.write(secret.encode())
    except OSError as error:
        raise CommandError(f"Error writing token to file sink: {go_error('open', path, error)}") from error


COMMANDS = {
    "login": CliCommand(
        login,
        sets="CSN",
        flags=(
            Flag("method", STRING, "Name of the auth method to log in with; required.", value_name="name"),
            Flag(
                "bearer-token-file",
                STRING,
                "File with the bearer token to present, such as a JWT; required.",
                value_name="file",
            ),
            Flag(
                "token-sink-file",
                STRING,
                "File to write the new ACL token's secret ID to, with mode 0600; required. A missing folder is "
                "created.",
                value_name="file",
            ),
            Flag(
                "meta",
                PAIRS,
                "Metadata to add to the new ACL token's description; may be repeated.",
                value_name="key=value",
            ),
        ),
        about="Exchanges a bearer token, such as a JWT, for a new ACL token, and writes that token's secret ID to a "
        "file. An auth method verifies the bearer token, and its binding rules decide the ACL token's permissions.",
        examples=("login -method ci -bearer-token-file jwt -token-sink-file token",),
    ),
    "logout": CliCommand(
        logout,
        sets="CS",
        about="Revokes the ACL token that this command sends, for example from -token-file. This works only for "
        "tokens that were created by a login.",
        examples=("logout -token-file token",),
    ),
}
