"""The ``pyconsul tls ca create`` command, which creates a CA for the agents' TLS certificates."""

import os

from pyconsul.codec.go_flags import BOOL, INT, STRING, STRINGS, Flag
from pyconsul_cli.command import CliCommand, CommandError, Context
lazy from pyconsul_cli.certificates import create_ca, write_key, write_public

REPEAT = "Failed to parse args: {}"


def run(context: Context) -> int:
    flags = context.flags
    domain = flags.string("domain")
    certificate_path, key_path = f"{domain}-agent-ca.pem", f"{domain}-agent-ca-key.pem"
    for path in (certificate_path, key_path):
        if os.path.exists(path):
            raise CommandError(f"{path} already exists.")
    constraints = list(flags.strings("additional-name-constraint"))
    if flags.boolean("name-constraint"):
        constraints += [domain, "localhost"]
    days = flags.integer("days")
    if days <= 0:
        raise CommandError(f"-days must be positive, not {days}")
    name, cluster = flags.string("common-name"), flags.string("cluster-id")
    made = create_ca(days, domain, name, cluster, constraints)
    write_public(certificate_path, made.certificate_pem)
    context.out(f"==> Saved {certificate_path}")
    write_key(key_path, made.key_pem)
    context.out(f"==> Saved {key_path}")
    return 0


COMMANDS = {
    "tls ca create": CliCommand(
        run,
        flags=(
            Flag(
                "days",
                INT,
                "Number of days for which the CA certificate is valid, at least 1. When it expires, all certificates "
                "that it signed stop working.",
                1825,
                value_name="days",
            ),
            Flag(
                "domain",
                STRING,
                "DNS domain of the cluster, for the file names, -cluster-id and -name-constraint.",
                "consul",
                value_name="domain",
            ),
            Flag(
                "common-name",
                STRING,
                "Common name (CN) of the CA certificate; by default 'Agent CA' and its serial number.",
                value_name="name",
            ),
            Flag(
                "cluster-id",
                STRING,
                "Cluster ID to put into the CA certificate, as the URI spiffe://ID.DOMAIN. The agents' TLS does not "
                "need it.",
                value_name="id",
            ),
            Flag(
                "name-constraint",
                BOOL,
                "Add an X.509 name constraint, which limits the CA to DNS names in -domain and to localhost.",
            ),
            Flag(
                "additional-name-constraint",
                STRINGS,
                "Further DNS domain to permit in the CA's name constraint; may be repeated. Without -name-constraint, "
                "only these domains are permitted.",
                value_name="domain",
            ),
        ),
        repeat=REPEAT,
        about="Creates a certificate authority (CA) for the agents' TLS, as two files in the current directory. Every "
        "agent needs the certificate DOMAIN-agent-ca.pem. The private key DOMAIN-agent-ca-key.pem signs new "
        "certificates: keep it secret.",
        examples=("tls ca create",),
    )
}
