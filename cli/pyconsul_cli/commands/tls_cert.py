"""The ``pyconsul tls cert create`` command, which issues a certificate for a server, a client agent or the CLI."""

import os

from pyconsul.codec.go_flags import BOOL, INT, STRING, STRINGS, Flag
from pyconsul.system.oserrors import go_error
from pyconsul_cli.command import CliCommand, CommandError, Context
from pyconsul_cli.commands.tls_ca import REPEAT
lazy from pyconsul_cli.certificates import CertificateError, create_certificate, names_of_agent, write_key, write_public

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
    if (days := flags.integer("days")) < 0:
        raise CommandError(f"-days must not be negative, but is {days}")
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
    more, addresses = ([text for text in flags.strings(name) if text] for name in ("additional-dnsname", ADDRESSES))
    names, addresses = names_of_agent(kind, datacenter, domain, flags.string("node"), more, addresses)
    try:
        made = create_certificate(certificate_pem, key_pem, days, names, addresses, kind != "cli")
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
    number = 0
    while os.path.exists(f"{stem}-{number}.pem") or os.path.exists(f"{stem}-{number}-key.pem"):
        number += 1
    return f"{stem}-{number}.pem", f"{stem}-{number}-key.pem"


COMMANDS = {
    "tls cert create": CliCommand(
        run,
        flags=(
            Flag("server", BOOL, "Create a certificate for a server, named server.DC.DOMAIN."),
            Flag("client", BOOL, "Create a certificate for a client agent, named client.DC.DOMAIN."),
            Flag("cli", BOOL, "Create a certificate for the command line and other HTTP clients."),
            Flag(
                "ca",
                STRING,
                "File with the certificate of the signing CA; #DOMAIN# stands for -domain.",
                "#DOMAIN#-agent-ca.pem",
                value_name="file",
            ),
            Flag(
                "key",
                STRING,
                "File with the private key of the signing CA; #DOMAIN# stands for -domain.",
                "#DOMAIN#-agent-ca-key.pem",
                value_name="file",
            ),
            Flag(
                "days",
                INT,
                "Number of days for which the certificate is valid. Lower values limit the use of a leaked key, but "
                "need more renewals. With 0, it expires at once.",
                365,
                value_name="days",
            ),
            Flag("dc", STRING, "Datacenter in the certificate's name; it must be the agent's.", "dc1", value_name="dc"),
            Flag(
                "domain",
                STRING,
                "DNS domain of the cluster, for the certificate's name.",
                "consul",
                value_name="domain",
            ),
            Flag(
                "node",
                STRING,
                "With -server: node name to add to the certificate, as NODE.server.DC.DOMAIN.",
                value_name="node",
            ),
            Flag(
                "additional-dnsname",
                STRINGS,
                "Further DNS name for which the certificate is valid; may be repeated. Agents' certificates always "
                "include localhost.",
                value_name="name",
            ),
            Flag(
                ADDRESSES,
                STRINGS,
                "Further IP address for which the certificate is valid; may be repeated. Agents' certificates always "
                "include 127.0.0.1.",
                value_name="ip",
            ),
        ),
        repeat=REPEAT,
        about="Creates a TLS certificate and its private key, signed by the CA from 'tls ca create'. Give exactly one "
        "of -server, -client and -cli. The files are written to the current directory as DC-KIND-DOMAIN-N.pem and "
        "DC-KIND-DOMAIN-N-key.pem, where N is the first unused number.",
        examples=("tls cert create -server -dc=dc1", "tls cert create -cli"),
    )
}
