"""Agents that call each other over TLS."""

from pathlib import Path

SETTINGS = """
tls {{
  internal_rpc {{
    ca_file = "{folder}/consul-agent-ca.pem"
    cert_file = "{folder}/dc1-{kind}-consul-0.pem"
    key_file = "{folder}/dc1-{kind}-consul-0-key.pem"
    verify_incoming = true
    verify_outgoing = true
    verify_server_hostname = true
  }}
}}
"""

AUTO_ENCRYPT = """
tls {{ internal_rpc {{ ca_file = "{folder}/consul-agent-ca.pem" verify_server_hostname = true }} }}
auto_encrypt {{ tls = true }}
"""


def flags_with_certificates_from_servers(folder: Path) -> dict[str, list[str]]:
    """For agents of the kind ``server``, and for those of the kind ``client``, which have no files of their own."""
    server = ["-hcl", SETTINGS.format(folder=folder, kind="server"), "-hcl", "auto_encrypt { allow_tls = true }"]
    return {"server": server, "client": ["-hcl", AUTO_ENCRYPT.format(folder=folder)]}
