"""The templates of the files that ``pyconsul secure`` generates for a host. Their paths are those on the host."""

from collections.abc import Sequence
from typing import NamedTuple

from pyconsul.codec.host_port import join_host_port
from pyconsul.codec.ip import is_loopback

HTTPS_PORT = 8501
CONFIG_FOLDER = "etc/pyconsul.d"
SETTINGS = f"{CONFIG_FOLDER}/secured.hcl"
GOSSIP_KEY = f"{CONFIG_FOLDER}/gossip-key.hcl"
DNS_TOKEN = f"{CONFIG_FOLDER}/dns-token.hcl"
CERTIFICATE = f"{CONFIG_FOLDER}/tls/agent.pem"
CA_FILE = f"{CONFIG_FOLDER}/tls/ca.pem"
DROP_IN = "etc/systemd/system/pyconsul.service.d/secured.conf"
SHELL = "etc/profile.d/pyconsul.sh"

_SETTINGS = """\
# Made by "pyconsul secure" for {name}. To change or add a setting, write it into a file of your own in this folder,
# such as zz-own.hcl: the agent reads all files in the order of their names, and the last one counts.

node_name  = "{name}"
datacenter = "{datacenter}"
data_dir   = "/var/lib/pyconsul"
server     = {server}
{expect}
# The servers that this agent joins when it starts.
retry_join = [{join}]
{follow}
# Agents talk to each other at this address, on ports 8300 to 8302.
bind_addr = "{address}"

# The HTTP API and the web UI: with TLS only, on port {https}. DNS is not encrypted, so only this host may ask it.
client_addr = "{local}"
addresses {{ https = "{listen}" }}
ports {{
  http  = -1
  https = {https}
}}
ui_config {{ enabled = true }}

# Agents accept only each other, and only over TLS. These files are in this folder. A new certificate is used as soon as
# it is here.
tls {{
  defaults {{
    ca_file   = "tls/ca.pem"
    cert_file = "tls/agent.pem"
    key_file  = "tls/agent.pem"
  }}
  internal_rpc {{
    verify_incoming        = true
    verify_outgoing        = true
    verify_server_hostname = true
  }}
}}
auto_reload_config = true

# Without a token, nobody may do or see anything.
acl {{
  enabled        = true
  default_policy = "deny"
{tokens}}}
{history}"""

REQUIRE_WRITE = "key_history { require_write = true }"
_HISTORY = f"""
# Former and deleted values of keys stay readable, but only for tokens that may write the key.
{REQUIRE_WRITE}
"""

_EXPECT = """
# Only for the very first start: how many servers must be there.
bootstrap_expect = {count}
"""

_FOLLOW = """
# Tokens and policies, config entries, and the root certificate of services come from this datacenter, by its servers.
primary_datacenter = "{primary}"
retry_join_wan     = [{servers}]
"""

_REPLICATION_TOKEN = """
  # With this token, servers ask those of the primary datacenter. They keep a copy of its tokens.
  tokens {{ replication = "{token}" }}
  enable_token_replication = true
"""

_AGENT_TOKEN = """
  # With this token the agent registers its host, and can do nothing else.
  tokens {{ agent = "{token}" }}
"""

_MANAGEMENT_TOKEN = """
  # Your token, which may do everything. If the cluster does not know it, a leader makes it. So before you revoke it,
  # remove this line on all hosts and restart their agents, one after the other.
  tokens {{ initial_management = "{token}" }}
"""

_GOSSIP_KEY = """\
# Gossip between agents is encrypted with this key. It counts when an agent starts for the first time; then the agent
# keeps it in its data directory, and "pyconsul secure DIR -rotate" changes it there.
encrypt = "{key}"
"""

_DNS_TOKEN = """\
# With this token, the agent answers DNS queries. It may read all nodes and services, and no HTTP request gets it.
acl {{ tokens {{ dns = "{token}" }} }}
"""

_DROP_IN = """\
# Made by "pyconsul secure". The agent does not run as root, so its files are given to the user that it runs as.
[Service]
WorkingDirectory=/etc/pyconsul.d
# All commands of the unit but the agent run as root. systemd 219 would ignore a line with the prefix "+".
PermissionsStartOnly=yes
ExecStartPre=/bin/chown -R --reference=/var/lib/pyconsul/ /etc/pyconsul.d
ExecReload=
ExecReload=/bin/chown -R --reference=/var/lib/pyconsul/ /etc/pyconsul.d
ExecReload=/bin/sh -c 'kill -HUP $MAINPID'
"""

_SHELL = """\
# Made by "pyconsul secure": commands on this host ask its own agent. They also need a token, in CONSUL_HTTP_TOKEN.
export CONSUL_HTTP_ADDR={url}
export CONSUL_CACERT=/etc/pyconsul.d/tls/ca.pem
"""


def https_url(address: str) -> str:
    return f"https://{join_host_port(address, HTTPS_PORT)}"


class SecuredHost(NamedTuple):
    """The values from which one host's configuration files are generated.

    ``joins`` lists the server addresses for ``retry_join``. ``founders`` is the value of ``bootstrap_expect``, or 0 for
    a client agent or a server that is added later. Each token is empty if the agent does not need it. ``primary`` names
    the primary datacenter, and is set only for servers in secondary datacenters. ``primary_servers`` lists the
    addresses of the primary's servers.
    """

    name: str
    address: str
    datacenter: str
    is_server: bool
    joins: Sequence[str]
    founders: int
    management_token: str
    agent_token: str
    primary: str = ""
    primary_servers: Sequence[str] = ()
    replication_token: str = ""


def files_of_host(host: SecuredHost) -> dict[str, str]:
    """Renders a host's configuration files, by path. ``secured.hcl`` comes last, because it must be written last."""
    local = host.address if is_loopback(host.address) else "127.0.0.1"
    tokens = _MANAGEMENT_TOKEN.format(token=host.management_token) if host.management_token else ""
    tokens += _AGENT_TOKEN.format(token=host.agent_token) if host.agent_token else ""
    tokens += _REPLICATION_TOKEN.format(token=host.replication_token) if host.replication_token else ""
    settings = _SETTINGS.format(
        name=host.name,
        datacenter=host.datacenter,
        server=str(host.is_server).lower(),
        address=host.address,
        local=local,
        listen=" ".join(dict.fromkeys((local, host.address))),
        https=HTTPS_PORT,
        join=_listed(host.joins),
        follow=_FOLLOW.format(primary=host.primary, servers=_listed(host.primary_servers)) if host.primary else "",
        expect=_EXPECT.format(count=host.founders) if host.founders else "",
        tokens=tokens,
        history=_HISTORY if host.is_server else "",
    )
    return {DROP_IN: _DROP_IN, SHELL: _SHELL.format(url=https_url(local)), SETTINGS: settings}


def _listed(addresses: Sequence[str]) -> str:
    return ", ".join(f'"{address}"' for address in addresses)


def gossip_key_file(key: str) -> str:
    return _GOSSIP_KEY.format(key=key)


def dns_token_file(token: str) -> str:
    return _DNS_TOKEN.format(token=token)
