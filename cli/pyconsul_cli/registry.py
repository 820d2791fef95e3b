"""All commands by name, each with its module and its synopsis. A module is imported only when it is used."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from pyconsul_cli.command import CliCommand

COMMANDS: dict[str, tuple[str, str]] = {
    "acl auth-method create": ("acl_auth_method", "Create a way to log in"),
    "acl auth-method delete": ("acl_auth_method", "Delete an auth method and its tokens"),
    "acl auth-method list": ("acl_auth_method", "List the auth methods"),
    "acl auth-method read": ("acl_auth_method", "Show an auth method"),
    "acl auth-method update": ("acl_auth_method", "Change an auth method"),
    "acl binding-rule create": ("acl_binding_rule", "Say what those get who log in"),
    "acl binding-rule delete": ("acl_binding_rule", "Delete a binding rule"),
    "acl binding-rule list": ("acl_binding_rule", "List the binding rules"),
    "acl binding-rule read": ("acl_binding_rule", "Show a binding rule"),
    "acl binding-rule update": ("acl_binding_rule", "Change a binding rule"),
    "acl bootstrap": ("acl_bootstrap", "Make the first token, which may do everything"),
    "acl policy create": ("acl_policy", "Create a policy"),
    "acl policy delete": ("acl_policy", "Delete a policy"),
    "acl policy list": ("acl_policy", "List the policies"),
    "acl policy read": ("acl_policy", "Show a policy with its rules"),
    "acl policy update": ("acl_policy", "Change a policy"),
    "acl role create": ("acl_role", "Create a role"),
    "acl role delete": ("acl_role", "Delete a role"),
    "acl role list": ("acl_role", "List the roles"),
    "acl role read": ("acl_role", "Show a role"),
    "acl role update": ("acl_role", "Change a role"),
    "acl set-agent-token": ("acl_bootstrap", "Set a token that the agent itself uses"),
    "acl token clone": ("acl_token", "Create another token with the same permissions"),
    "acl token create": ("acl_token", "Create a token"),
    "acl token delete": ("acl_token", "Revoke a token"),
    "acl token list": ("acl_token", "List the tokens"),
    "acl token read": ("acl_token", "Show a token"),
    "acl token update": ("acl_token", "Change what a token may do"),
    "agent": ("agent", "Run an agent on this host"),
    "catalog datacenters": ("catalog", "List the known datacenters"),
    "catalog nodes": ("catalog", "List nodes, all or those of a service"),
    "catalog services": ("catalog", "List services, all or those of a node"),
    "cluster up": ("cluster", "Start a cluster of agents on this host and keep it running"),
    "config delete": ("config_entries", "Delete a config entry"),
    "config list": ("config_entries", "List the config entries of a kind"),
    "config read": ("config_entries", "Show a config entry"),
    "config write": ("config_entries", "Create or replace a config entry"),
    "connect ca get-config": ("connect_ca", "Show the configuration of the CA for services"),
    "connect ca set-config": ("connect_ca", "Change the configuration of the CA for services"),
    "debug": ("debug", "Collect facts about an agent for a bug report"),
    "debug wal": ("debug", "Show what the log in a data directory holds"),
    "docker check": ("docker_check", "Find and cure what is damaged in the networks that Docker keeps here"),
    "docker-network": ("docker_network", "Give the containers of several hosts common networks"),
    "docker-network forget": ("docker_network_status", "Free what a lost host still holds"),
    "docker-network install": ("docker_network_install", "Make the plugin start with this host"),
    "docker-network status": ("docker_network_status", "Tell whether the hosts reach each other"),
    "docker-network uninstall": ("docker_network_install", "Undo what install did"),
    "doctor": ("doctor", "Check a cluster's security and health, and name remedies"),
    "event": ("event", "Send an event to the agents"),
    "exec": ("exec_", "Run a command on many nodes"),
    "force-leave": ("leave", "Tell the cluster that a failed node has left"),
    "health": ("health", "List the failing health checks of the cluster"),
    "info": ("info", "Show the agent's figures about itself"),
    "intention check": ("intention", "Tell whether a service may connect to another"),
    "intention create": ("intention", "Allow or deny connections between services"),
    "intention delete": ("intention", "Delete an intention"),
    "intention get": ("intention", "Show an intention"),
    "intention list": ("intention", "List all intentions"),
    "intention match": ("intention", "List the intentions that concern a service"),
    "join": ("join", "Make the agent join a cluster"),
    "keygen": ("keygen", "Make a new key for gossip encryption"),
    "keyring": ("keyring", "List and change the keys of gossip encryption"),
    "kv delete": ("kv_delete", "Delete a key, or all keys below a prefix"),
    "kv export": ("kv_transfer", "Print a tree of keys as JSON"),
    "kv follow": ("kv_follow", "Print the changes of keys as they happen"),
    "kv get": ("kv_get", "Print the value of a key, or many"),
    "kv history": ("kv_history", "Show who changed a key, when, and what it was"),
    "kv import": ("kv_transfer", "Write the keys of an export"),
    "kv put": ("kv_put", "Write a key"),
    "kv undo": ("kv_history", "Bring a key or a folder back to what it was"),
    "leave": ("leave", "Make the agent leave the cluster and stop"),
    "lock": ("lock", "Run a command while holding a lock"),
    "login": ("login", "Get a token in exchange for that of somebody else"),
    "logout": ("login", "Revoke the token of a login"),
    "maint": ("maint", "Switch maintenance of the node or a service on and off"),
    "members": ("members", "List the members of the cluster"),
    "migrate": ("migrate", "Copy the keys of Consul while it runs, or back"),
    "monitor": ("monitor", "Show the agent's log as it is written"),
    "operator autopilot get-config": ("autopilot", "Show the settings of autopilot"),
    "operator autopilot set-config": ("autopilot", "Change the settings of autopilot"),
    "operator autopilot state": ("autopilot", "Show how healthy autopilot finds the servers"),
    "operator raft list-peers": ("operator_raft", "List the servers that replicate the state"),
    "operator raft remove-peer": ("operator_raft", "Take a dead server out of the replication"),
    "operator raft transfer-leader": ("operator_raft", "Hand the leadership to another server"),
    "operator raft verify": ("operator_raft", "Check that all servers have the same state"),
    "operator usage instances": ("operator_usage", "Count services and their instances"),
    "ready": ("ready", "Tell whether the agent can serve reads and writes"),
    "reload": ("reload", "Make the agent read its configuration again"),
    "rtt": ("rtt", "Estimate the round-trip time between two nodes"),
    "secure": ("secure", "Make all that an encrypted cluster with access control needs"),
    "services deregister": ("services", "Take a service off the agent"),
    "services register": ("services", "Put a service on the agent"),
    "snapshot agent": ("snapshot_agent", "Take snapshots regularly, and keep some of them"),
    "snapshot drill": ("snapshot_agent", "Try to restore the newest snapshot, without touching the cluster"),
    "snapshot inspect": ("snapshot", "Show what a snapshot file holds"),
    "snapshot restore": ("snapshot", "Replace the servers' state by that of a snapshot file"),
    "snapshot save": ("snapshot", "Save the servers' state to a file"),
    "systemd": ("systemd", "Print a systemd unit that runs an agent"),
    "tls ca create": ("tls_ca", "Make a certificate authority"),
    "tls cert create": ("tls_cert", "Make a certificate for an agent or the command line"),
    "top": ("top", "Show who loads the servers, and what takes their memory"),
    "validate": ("validate", "Check configuration files"),
    "version": ("version", "Show the version"),
    "watch": ("watch", "Show a piece of the state, or run a command at each change of it"),
}
"""Module below ``pyconsul_cli.commands``, and the purpose in one line."""

GROUPS: dict[str, tuple[str, str]] = {
    "acl": (
        "Decide who may do what",
        "Manages tokens, their policies and roles, and ways to log in. See docs/reference/access-control.md.",
    ),
    "acl auth-method": ("Manage ways to log in", "Auth methods accept tokens of others, such as a CI server."),
    "acl binding-rule": ("Manage what logins get", "Binding rules say what those get who log in."),
    "acl policy": ("Manage policies", "Policies hold the rules that say what a token may do."),
    "acl role": ("Manage roles", "Roles are sets of policies and identities under one name."),
    "acl token": ("Manage tokens", "Requests carry a token to get their permissions."),
    "catalog": (
        "Look into the catalog of nodes and services",
        "Lists what the servers know about nodes, services and datacenters.",
    ),
    "cluster": (
        "Run a cluster on this host",
        "Runs several agents on this host as one cluster, to try things out.",
    ),
    "config": ("Read and write config entries", "Config entries configure the service mesh."),
    "connect": ("Certificates for services", "Sets up the certificate authority for services."),
    "connect ca": (
        "Set up the certificate authority for services",
        "Shows and changes the configuration of the certificate authority for services.",
    ),
    "docker": (
        "Look after what Docker's engines keep here",
        "For Docker engines that were started with --cluster-store=consul://….",
    ),
    "intention": (
        "Allow and deny connections between services",
        "Intentions say which service may connect to which.",
    ),
    "kv": (
        "Read and write keys",
        "Reads, writes, deletes, exports and imports keys of the replicated key-value store, and undoes changes.",
    ),
    "operator": (
        "Tools for those who run a cluster",
        "Shows and changes how the servers work together. Some of these commands can lose data when used wrongly.",
    ),
    "operator autopilot": (
        "Look into and set up autopilot",
        "Autopilot watches the servers' health, makes voters of new ones and removes dead ones.",
    ),
    "operator raft": (
        "Look into and repair the replication",
        "Shows and changes the set of servers that replicate the state by Raft.",
    ),
    "operator usage": ("Count what a cluster holds", "Counts services and their instances."),
    "services": ("Put services on the agent, or take them off", "Registers and deregisters services at the agent."),
    "snapshot": (
        "Save and restore the servers' state",
        "Saves the replicated state to a file, shows what such a file holds, and restores it.",
    ),
    "tls": ("Make certificates", "Makes a certificate authority and certificates for agents and the command line."),
    "tls ca": ("Make a certificate authority", "Makes the CA that signs the certificates of a cluster."),
    "tls cert": ("Make certificates", "Makes certificates that are signed by the CA of a cluster."),
}
"""Purpose in one line, and the text of the help."""


def synopsis(name: str) -> str:
    return COMMANDS[name][1] if name in COMMANDS else GROUPS[name][0]


def load(name: str) -> CliCommand:
    """The declaration of a command in COMMANDS; imports its module."""
    from importlib import import_module

    module = import_module(f"pyconsul_cli.commands.{COMMANDS[name][0]}")
    command: CliCommand = module.COMMANDS[name]
    command.name = name
    return command
