"""``pyconsul tls cert create``."""

from __future__ import annotations

from pyconsul.codec.go_flags import BOOL, INT, STRING, STRINGS, Flag
from pyconsul.system.oserrors import go_error
from pyconsul_cli.command import CliCommand, CommandError, Context
from pyconsul_cli.commands.tls_ca import REPEAT

ADDRESSES = "additional-ipaddress"
KINDS = ("server", "client", "cli")
WARNING = (
    "==> WARNING: Whoever holds a server certificate and its key can act as a\n"
    "    server of this datacenter: read and write all state, and speak for all\n"
    "    services. Give it to servers only, one each, and keep the key secret;\n"
    "    agents that are no servers get client certificates."
)


def run(context: Context) -> int:
    flags = context.flags
    kinds = [kind for kind in KINDS if flags.boolean(kind)]
    if len(kinds) != 1:
        raise CommandError("Please provide either -server, -client, or -cli")
    kind = kinds[0]
    if flags.string("node") and kind != "server":
        raise CommandError("-node requires -server")
    domain, datacenter = flags.string("domain"), flags.string("dc")
    ca_path = flags.string("ca").replace("#DOMAIN#", domain)
    ca_key_path = flags.string("key").replace("#DOMAIN#", domain)
    if not ca_path:
        raise CommandError("Please provide the ca")
    if not ca_key_path:
        raise CommandError("Please provide the key")
    certificate_pem = _read(ca_path, "Error reading CA")
    key_pem = _read(ca_key_path, "Error reading CA key")
    if kind == "server":
        context.out(WARNING)
    context.out(f"==> Using {ca_path} and {ca_key_path}")
    from pyconsul_cli.certificates import CertificateError, create_certificate, names_of_agent, write_key, write_public

    more, addresses = ([text for text in flags.strings(name) if text] for name in ("additional-dnsname", ADDRESSES))
    names, addresses = names_of_agent(kind, datacenter, domain, flags.string("node"), more, addresses)
    try:
        made = create_certificate(certificate_pem, key_pem, flags.integer("days"), names, addresses, kind != "cli")
    except CertificateError as error:
        raise CommandError(str(error)) from error
    public, private = _free_names(f"{datacenter}-{kind}-{domain}")
    write_public(public, made.certificate_pem)
    context.out(f"==> Saved {public}")
    write_key(private, made.key_pem)
    context.out(f"==> Saved {private}")
    return 0


def _read(path: str, prefix: str) -> bytes:
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError as error:
        raise CommandError(f"{prefix}: {go_error('open', path, error)}") from error


def _free_names(stem: str) -> tuple[str, str]:
    import os

    number = 0
    while os.path.exists(f"{stem}-{number}.pem") or os.path.exists(f"{stem}-{number}-key.pem"):
        number += 1
    return f"{stem}-{number}.pem", f"{stem}-{number}-key.pem"


COMMANDS = {
    "tls cert create": CliCommand(
        run,
        flags=(
            Flag("server", BOOL, "For a server."),
            Flag("client", BOOL, "For an agent that is no server."),
            Flag("cli", BOOL, "For the command line and other HTTP clients."),
            Flag("ca", STRING, "The CA's certificate.", "#DOMAIN#-agent-ca.pem", value_name="file"),
            Flag("key", STRING, "The CA's key.", "#DOMAIN#-agent-ca-key.pem", value_name="file"),
            Flag("days", INT, "How long it is valid.", 365, value_name="days"),
            Flag("dc", STRING, "The datacenter.", "dc1", value_name="dc"),
            Flag("domain", STRING, "The cluster's domain.", "consul", value_name="domain"),
            Flag("node", STRING, "With -server: the node's name, to stand in the certificate.", value_name="node"),
            Flag("additional-dnsname", STRINGS, "A further name; may be repeated.", value_name="name"),
            Flag(ADDRESSES, STRINGS, "A further address; may be repeated.", value_name="ip"),
        ),
        repeat=REPEAT,
        about="Makes a certificate and its key, signed by the CA that 'tls ca create' made. The files are named "
        "DC-KIND-DOMAIN-N.pem and -N-key.pem with the first free number.",
        examples=("tls cert create -server -dc=dc1", "tls cert create -cli"),
    )
}
