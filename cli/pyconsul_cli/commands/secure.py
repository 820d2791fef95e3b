"""``pyconsul secure``: generates the files for a cluster with TLS, gossip encryption and ACLs, in one folder."""

from shlex import quote
lazy from collections.abc import Iterable, Mapping
lazy from contextlib import ExitStack
lazy from ipaddress import ip_address
lazy from itertools import product
lazy from pathlib import Path
lazy from typing import Any

from pyconsul.codec.go_flags import BOOL, STRING, STRINGS, Flag, ParsedFlags
from pyconsul_cli.command import CliCommand, CommandError, Context, failing
lazy from pyconsul.acl.identities import DNS_TEMPLATE, TEMPLATES
lazy from pyconsul.client.http.client import Client
lazy from pyconsul.client.http.environment import resolve
lazy from pyconsul.client.http.errors import ClientError
lazy from pyconsul.gossip.member import ALIVE, FAILED
lazy from pyconsul_cli.acl_flags import json_body
lazy from pyconsul_cli.commands.keygen import new_key
lazy from pyconsul_cli.commands.keyring import replace_keys
lazy from pyconsul_cli.diagnostics import SECURE
lazy from pyconsul_cli.secured import CERTIFICATE_DAYS, TOKEN, SecuredDatacenter, SecuredFolder
lazy from pyconsul_cli.secured_files import (
    CERTIFICATE,
    CONFIG_FOLDER,
    DNS_TOKEN,
    DROP_IN,
    GOSSIP_KEY,
    REQUIRE_WRITE,
    SHELL,
    https_url,
)

NAME_MAX = 63
DNS_POLICY = "agents-dns"
REPLICATION = "replication"
REPLICATION_RULES = """\
acl      = "write"
operator = "write"
service_prefix "" { policy = "read"  intentions = "read" }
"""
"""The policy of the replication token."""
EXAMPLE = "-host docker1=192.168.10.80"


def run(context: Context) -> int:
    if len(context.args) != 1:
        raise CommandError("Name one folder for the files of the cluster", with_help=True)
    path = Path(context.args[0])
    flags = context.flags
    hosts, clients = _hosts(flags, "host"), _hosts(flags, "client")
    folder = SecuredFolder.open(path)
    if flags.boolean("dns"):
        if others := sorted(flags.given - {"dns"}):
            raise CommandError(f"-dns cannot be combined with -{others[0]}. Run it by itself, while the cluster runs")
        return _give_dns_token(context, _existing(folder, path))
    for name in dict.fromkeys(flags.strings("remove")):
        if flags.boolean("renew") or flags.boolean("rotate"):
            raise CommandError("-remove cannot be combined with -renew or -rotate. Run it first, by itself")
        _existing(folder, path).remove(name)
    if flags.boolean("renew"):
        return _renew(context, _existing(folder, path))
    if flags.boolean("rotate"):
        return _rotate(context, _existing(folder, path))
    if folder is None:
        if not hosts:
            raise CommandError(f"Name the hosts of the cluster, each as {EXAMPLE}")
        if clients:
            raise CommandError("Make and start the servers first. Then run this command again with -client")
        folder = SecuredFolder.new(path, flags.string("datacenter"), hosts)
        folder.write()
        _print_new_cluster(context, folder)
        return 0
    return _add(context, folder, hosts, clients)


def _add(context: Context, folder: SecuredFolder, hosts: dict[str, str], clients: dict[str, str]) -> int:
    """Adds servers and client agents to an existing cluster's folder, saves removals, and prints the next steps."""
    cluster = folder.cluster
    part = _datacenter(context, folder, hosts, clients)
    for flag, group, new in (("host", part.hosts, hosts), ("client", part.clients, clients)):
        for name, address in new.items():
            _check_free(flag, name, address, cluster.all, ". To replace that host, add -remove {}")
            if name in cluster.all and name not in group:
                place = "as another kind of agent" if name in part.all else "in another datacenter"
                raise CommandError(f"-{flag} {name}={address}: {name} is there already, {place}")
            group[name] = address
    missing = folder.missing()
    if not missing and not folder.removed:
        context.out(f"{folder.path} has all of {', '.join(cluster.all)} already. Nothing was changed.")
        _print_history(context, folder, ())
        return 0
    folder.write(_tokens(context, folder, missing))
    for name, former in folder.removed.items():
        # Name a remaining server explicitly: CONSUL_HTTP_ADDR may still point at the removed host.
        at = folder.url(next(iter(former.hosts)))
        context.out(
            f"Removed {name} from {folder.path}. Its certificate and tokens stay valid, and the files of other hosts "
            f"may name it in retry_join.\nDisable its old agent, and run: pyconsul force-leave -http-addr={at} -prune "
            f"{name}\n"
        )
        if not missing and former.datacenter != cluster.datacenter:
            context.out(f"To add its successor, pass -datacenter {former.datacenter}.\n")
    if missing:
        context.out(f"Made in {folder.path}: {', '.join(missing)}. The other hosts' files are unchanged.\n")
        _print_copy_steps(context, folder, missing)
    _print_history(context, folder, missing)
    return 0


def _datacenter(
    context: Context, folder: SecuredFolder, hosts: Mapping[str, str], clients: Mapping[str, str]
) -> SecuredDatacenter:
    """Returns the datacenter to add the new hosts to: -datacenter, else the removed hosts', else the primary.

    An unknown datacenter is added to the cluster, and the new servers will bootstrap it. Raises CommandError if it
    would have no servers, or if the default is ambiguous because the removed hosts are in several datacenters.
    """
    cluster = folder.cluster
    wanted, *others = sorted({part.datacenter for part in folder.removed.values()}) or [cluster.datacenter]
    if "datacenter" in context.flags.given:
        wanted = context.flags.string("datacenter")
    elif others and (hosts or clients):
        raise CommandError(f"The removed hosts are in {wanted} and {others[0]}. Name that of the new ones: -datacenter")
    part = next((each for each in cluster.datacenters if each.datacenter == wanted), None)
    if part is None:
        if not hosts:
            raise CommandError(f"Name the hosts of the datacenter {wanted}, each as {EXAMPLE}")
        part = SecuredDatacenter(wanted, len(hosts), {})
        cluster.others.append(part)
    return part


def _tokens(context: Context, folder: SecuredFolder, names: Iterable[str]) -> dict[str, str]:
    """Creates the ACL tokens that the named hosts need, and returns the secret IDs by host name.

    Client agents get agent tokens, and servers of secondary datacenters get replication tokens. Raises CommandError if
    the running cluster cannot create them.
    """
    cluster = folder.cluster
    given: dict[str, dict[str, Any]] = {}
    for name in names:
        part = cluster.datacenter_of(name)
        if name in part.clients:
            identity = {"NodeName": name, "Datacenter": part.datacenter}
            given[name] = {"Description": f"Agent on {name}", "NodeIdentities": [identity]}
        elif part.datacenter != cluster.datacenter:
            given[name] = {"Description": f"Server on {name}", "Policies": [{"Name": REPLICATION}]}
    if not given:
        return {}
    with _agent(context, folder) as client, failing("Cannot make tokens for the agents"):
        if any("Policies" in each for each in given.values()):
            _ensure_policy(client, REPLICATION, REPLICATION_RULES)
        return {
            name: str(client.put("/v1/acl/token", (), json_body(each)).json_object()["SecretID"])
            for name, each in given.items()
        }


def is_host_name(name: str) -> bool:
    """Returns whether ``name`` is a valid node name for -host and -client. Such a name needs no quoting in a shell."""
    letters = name.replace("-", "")
    return letters.isascii() and letters.isalnum() and len(name) <= NAME_MAX and name[0] != "-"


def _hosts(flags: ParsedFlags, flag: str) -> dict[str, str]:
    """Parses a repeated NAME=ADDRESS flag into addresses by name.

    Raises CommandError for invalid or conflicting values.
    """
    hosts: dict[str, str] = {}
    for text in flags.strings(flag):
        name, _, address = text.partition("=")
        try:
            ip_address(address)
        except ValueError:
            what = "there is no IP address after the name" if is_host_name(name) else "write NAME=ADDRESS"
            raise CommandError(f"-{flag} {text}: {what}. Example: {EXAMPLE}") from None
        if not is_host_name(name):
            raise CommandError(f"-{flag} {text}: a name has letters, digits and dashes, {NAME_MAX} at most")
        _check_free(flag, name, address, hosts)
        hosts[name] = address
    return hosts


def _check_free(flag: str, name: str, address: str, hosts: Mapping[str, str], remedy: str = "") -> None:
    """Checks that a new host's name and address do not conflict with ``hosts``, and raises CommandError if they do.

    ``remedy`` is appended to the message, with the conflicting host's name in place of ``{}``.
    """
    other = next((other for other, its in hosts.items() if its == address and other != name), "")
    if other:
        raise CommandError(f"-{flag} {name}={address}: {other} has this address{remedy.format(other)}")
    if hosts.get(name, address) != address:
        raise CommandError(f"-{flag} {name}={address}: {name} has the address {hosts[name]}{remedy.format(name)}")


def _existing(folder: SecuredFolder | None, path: object) -> SecuredFolder:
    if folder is None:
        raise CommandError(f"There is no cluster in {path}. If yours has a folder from this command, name that one")
    return folder


def _renew(context: Context, folder: SecuredFolder) -> int:
    folder.renew()
    context.out(f"Made new certificates, valid for {CERTIFICATE_DAYS} days. Copy each to its host:\n")
    context.out(_copies(folder, folder.cluster.all, CERTIFICATE))
    context.out("\nThe agents use them within seconds. Nothing has to be restarted.")
    return 0


def _ensure_policy(client: Client, name: str, rules: str) -> None:
    if all(policy["Name"] != name for policy in client.get("/v1/acl/policies").json_objects()):
        client.put("/v1/acl/policy", (), json_body({"Name": name, "Rules": rules}))


def _give_dns_token(context: Context, folder: SecuredFolder) -> int:
    """Creates a token for DNS, unless the cluster still has the folder's, and writes it into each host's files."""
    secret = folder.cluster.dns_token
    with _agent(context, folder) as client, failing("Cannot make a token for DNS"):
        if not secret or all(each["SecretID"] != secret for each in client.get("/v1/acl/tokens").json_objects()):
            # A templated policy would close the way back to 0.10.0, and older servers would refuse it.
            _ensure_policy(client, DNS_POLICY, TEMPLATES[DNS_TEMPLATE].text)
            token = {"Description": "DNS of all agents", "Policies": [{"Name": DNS_POLICY}]}
            secret = client.put("/v1/acl/token", (), json_body(token)).json_object()["SecretID"]
    folder.set_dns_token(secret)
    context.out("With this token, whoever can ask an agent's DNS finds all nodes and services. Copy it to the hosts:\n")
    context.out(_copies(folder, folder.cluster.all, DNS_TOKEN))
    context.out("\nThen reload the agent there:  systemctl reload pyconsul\nor, without systemd, send it SIGHUP.")
    return 0


def _rotate(context: Context, folder: SecuredFolder) -> int:
    """Rotates the gossip key in all datacenters, unless an agent is down and would be locked out by the new key."""
    key = new_key()
    with ExitStack() as stack:
        clients = [stack.enter_context(_agent(context, folder, part)) for part in folder.cluster.datacenters]
        try:
            for client, part in zip(clients, folder.cluster.datacenters, strict=True):
                members = client.get("/v1/agent/members").json_objects()
                if lost := lost_hosts(members, part.all):
                    name, listed = lost[0], {member["Name"] for member in members}
                    steps = [f"secure {quote(str(folder.path))} -remove {name}"] * (name in part.all)
                    at = client.settings.host
                    steps += [f"force-leave -http-addr={https_url(at)} -prune {quote(name)}"] * (name in listed)
                    raise CommandError(
                        f"{', '.join(lost)} does not run, and would be locked out by a new key. Nothing was changed.\n"
                        "Start its agent first. If it is gone for good, run:"
                        + "".join(f"\n    pyconsul {step}" for step in steps)
                    )
            replace_keys(clients, key, lambda: folder.set_gossip_key(key))
        except ClientError as error:
            raise CommandError(f"{error}\nNot all was done. The agents still work. Run this command again") from error
    context.out("All agents use a new gossip key, and no longer accept the old one.\n")
    context.out("They have it in their data. For agents that lose their data, copy it to their hosts, too:\n")
    context.out(_copies(folder, folder.cluster.all, GOSSIP_KEY))
    return 0


def lost_hosts(members: Iterable[Mapping[str, Any]], hosts: Iterable[str]) -> list[str]:
    """Returns the names of the nodes that are down but may come back.

    These are the failed gossip members, and all ``hosts`` that are not alive, even if gossip has reaped them.
    """
    status = {str(member["Name"]): member["Status"] for member in members}
    failed = [name for name in status if status[name] == FAILED]
    return list(dict.fromkeys([*failed, *(name for name in hosts if status.get(name) != ALIVE)]))


def _agent(context: Context, folder: SecuredFolder, part: SecuredDatacenter | None = None) -> Client:
    """Returns a client for the first reachable server of the datacenter ``part``, by default the primary.

    Raises CommandError if no server answers.
    """
    errors = []
    for host in part.hosts if part is not None else folder.cluster.hosts:
        client = Client(resolve({**context.environ, **folder.environ(host)}, {}))
        try:
            client.get("/v1/status/leader")
        except ClientError as error:
            client.close()
            errors.append(str(error))
        else:
            return client
    raise CommandError("\n".join(["No agent of the cluster can be asked. Nothing was changed.", *errors]))


def _print_new_cluster(context: Context, folder: SecuredFolder) -> None:
    hosts = folder.cluster.hosts
    context.out(f"Made {folder.path}, with a folder for each host. It holds the keys of the cluster: keep it secret.\n")
    context.out(
        "The servers will use /var/lib/pyconsul, and serve only HTTPS, with tokens. If these hosts run a cluster"
        f"\nalready, copy nothing yet: follow {SECURE}.\n"
    )
    _print_copy_steps(context, folder, hosts)
    _print_history(context, folder, hosts)
    context.out(f"\n{token_text(folder)}\n")
    context.out(f"To use the cluster from here:  . {quote(f'{folder.path}/use.sh')}")
    context.out(f"Its web page:  {folder.url(next(iter(hosts)))}/ui/")
    context.out(f"To let DNS find its services, once it runs:  pyconsul secure {quote(str(folder.path))} -dns")


def _print_history(context: Context, folder: SecuredFolder, made: Iterable[str]) -> None:
    """Tells the user which tokens may read the KV history, that is, the former values of keys.

    The notes cover the servers among the new hosts in ``made``, and servers that an older version configured without
    ``key_history.require_write``.
    """
    if any(name in folder.cluster.datacenter_of(name).hosts for name in made):
        context.out(
            "\nFormer and deleted values of keys stay readable for up to 30 days. These servers show them only to"
            "\ntokens that may write the key (key_history.require_write)."
        )
    if older := folder.without_require_write():
        context.out(
            f"\nThe files of {', '.join(older)} let every token that may read a key read its former and deleted values."
            f"\nTo require write access, upgrade these servers, write this into {CONFIG_FOLDER}/zz-own.hcl of each,"
            f"\nhere and on its host, and restart them one by one:\n\n    {REQUIRE_WRITE}"
        )


def token_text(folder: SecuredFolder) -> str:
    return f"This token may do everything. It is also in {folder.path}/{TOKEN}:\n\n    {folder.token}"


def _print_copy_steps(context: Context, folder: SecuredFolder, names: Iterable[str]) -> None:
    context.out("Copy each host's files to it:\n")
    context.out(_copies(folder, names, CONFIG_FOLDER, DROP_IN.rpartition("/")[0], SHELL))
    steps = " && ".join(f"systemctl {step}" for step in ("daemon-reload", "enable pyconsul", "restart pyconsul"))
    context.out(f"\nThen start the agent there:  {steps}")
    context.out(f"or, without systemd, as root:  pyconsul agent -config-dir=/{CONFIG_FOLDER}")


def _copies(folder: SecuredFolder, names: Iterable[str], *paths: str) -> str:
    """Returns the scp commands that copy ``paths`` to each named host.

    Pass only paths that belong to pyconsul, since scp gives the destination folder the mode of the source folder.
    """
    lines = []
    for name, what in product(names, paths):
        address = folder.cluster.all[name]
        host = f"[{address}]" if ":" in address else address
        source, parent = folder.path / name / what, what.rpartition("/")[0]
        option = "-r " if source.is_dir() else ""
        lines.append(f"    scp {option}{quote(str(source))} root@{host}:/{parent}")
    return "\n".join(lines)


COMMANDS = {
    "secure": CliCommand(
        run,
        usage="DIR",
        flags=(
            Flag("host", STRINGS, "Node name and IP address of a server; may be repeated.", value_name="name=address"),
            Flag(
                "client",
                STRINGS,
                "Node name and IP address of a client agent; may be repeated. The servers must be running already.",
                value_name="name=address",
            ),
            Flag(
                "datacenter",
                STRING,
                "Datacenter of the new hosts. If DIR has a cluster already and you omit this flag, the new hosts join "
                "the primary datacenter. Together with -remove, they join the datacenter of the removed hosts instead.",
                "dc1",
                value_name="dc",
            ),
            Flag(
                "remove",
                STRINGS,
                "Node name of a host to take out of DIR, with its generated files; may be repeated. -host or -client "
                "can reuse its name or address. Its agent is not stopped, and its certificate stays valid.",
                value_name="name",
            ),
            Flag(
                "dns",
                BOOL,
                "Give all agents of the running cluster a token with which DNS finds all nodes and services. Hosts "
                "that you add later get it too. To replace it, delete the token and run this again.",
            ),
            Flag("renew", BOOL, "Issue new TLS certificates for all hosts in DIR."),
            Flag(
                "rotate",
                BOOL,
                "Rotate the gossip key of the running cluster: install a new key on all agents, and remove the old "
                "ones.",
            ),
        ),
        flags_anywhere=True,
        about="Generates the files for a cluster with TLS, gossip encryption, and ACLs that deny requests without a "
        "token. DIR gets a directory for each host, with its agent's configuration, certificate, keys and tokens. The "
        "command prints what to copy where, and the management token. In such a cluster, a token can read the former "
        "values of a key in the KV store only if it may write that key.\n\n"
        "To add a host later, run the command again with the same DIR; the existing hosts' files stay unchanged. "
        "Three to five servers are enough, so add further hosts with -client. With a new -datacenter, the hosts form "
        "a secondary datacenter, in which the same tokens and policies are valid. The cluster has to be running only "
        "for -client, -dns, -rotate and secondary datacenters.",
        examples=(
            "secure secured -host docker1=10.0.0.1 -host docker2=10.0.0.2 -host docker3=10.0.0.3",
            "secure secured -client docker4=10.0.0.4",
            "secure secured -datacenter dc2 -host rome1=10.1.0.1 -host rome2=10.1.0.2 -host rome3=10.1.0.3",
            "secure secured -remove docker3",
            "secure secured -dns",
            "secure secured -renew",
            "secure secured -rotate",
        ),
    )
}
