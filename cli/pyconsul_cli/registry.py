"""All commands by name, each with its module and its synopsis. A module is imported only when it is used."""

from importlib import import_module

lazy from pyconsul_cli.command import CliCommand

COMMANDS: dict[str, tuple[str, str]] = {
    "acl auth-method create": ("acl_auth_method", "Create an ACL auth method"),
    "acl auth-method delete": ("acl_auth_method", "Delete an ACL auth method with its binding rules and tokens"),
    "acl auth-method list": ("acl_auth_method", "List the ACL auth methods"),
    "acl auth-method read": ("acl_auth_method", "Show an ACL auth method"),
    "acl auth-method update": ("acl_auth_method", "Update an ACL auth method"),
    "acl binding-rule create": ("acl_binding_rule", "Create an ACL binding rule"),
    "acl binding-rule delete": ("acl_binding_rule", "Delete an ACL binding rule"),
    "acl binding-rule list": ("acl_binding_rule", "List the ACL binding rules"),
    "acl binding-rule read": ("acl_binding_rule", "Show an ACL binding rule"),
    "acl binding-rule update": ("acl_binding_rule", "Update an ACL binding rule"),
    "acl bootstrap": ("acl_bootstrap", "Create the initial ACL management token"),
    "acl policy create": ("acl_policy", "Create an ACL policy"),
    "acl policy delete": ("acl_policy", "Delete an ACL policy"),
    "acl policy list": ("acl_policy", "List the ACL policies"),
    "acl policy read": ("acl_policy", "Show an ACL policy with its rules"),
    "acl policy update": ("acl_policy", "Update an ACL policy"),
    "acl role create": ("acl_role", "Create an ACL role"),
    "acl role delete": ("acl_role", "Delete an ACL role"),
    "acl role list": ("acl_role", "List the ACL roles"),
    "acl role read": ("acl_role", "Show an ACL role"),
    "acl role update": ("acl_role", "Update an ACL role"),
    "acl set-agent-token": ("acl_bootstrap", "Set one of the agent's own ACL tokens"),
    "acl templated-policy list": ("acl_templated_policy", "List the templates of ACL policies"),
    "acl templated-policy preview": ("acl_templated_policy", "Show the policy that a template gives"),
    "acl templated-policy read": ("acl_templated_policy", "Show a template of ACL policies with its rules"),
    "acl token clone": ("acl_token", "Create a copy of an ACL token with new IDs"),
    "acl token create": ("acl_token", "Create an ACL token"),
    "acl token delete": ("acl_token", "Delete an ACL token, which revokes it"),
    "acl token list": ("acl_token", "List the ACL tokens"),
    "acl token read": ("acl_token", "Show an ACL token"),
    "acl token update": ("acl_token", "Update the permissions or the description of an ACL token"),
    "agent": ("agent", "Run a server or a client agent on this host"),
    "catalog datacenters": ("catalog", "List the known datacenters"),
    "catalog nodes": ("catalog", "List the nodes in the catalog"),
    "catalog services": ("catalog", "List the services in the catalog"),
    "cluster up": ("cluster", "Start a local cluster of servers for development and tests"),
    "config delete": ("config_entries", "Delete a config entry"),
    "config list": ("config_entries", "List the config entries of a kind"),
    "config read": ("config_entries", "Show a config entry"),
    "config write": ("config_entries", "Create or replace a config entry"),
    "connect ca get-config": ("connect_ca", "Show the configuration of the service mesh's CA"),
    "connect ca set-config": ("connect_ca", "Replace the configuration of the service mesh's CA"),
    "debug": ("debug", "Capture an agent's metrics, logs and configuration for troubleshooting"),
    "debug wal": ("debug", "Inspect the Raft write-ahead log in a data directory"),
    "docker check": ("docker_check", "Find and repair damaged networks in Docker's cluster store"),
    "docker-network": ("docker_network", "Run the Docker plugin for multi-host overlay networks"),
    "docker-network forget": ("docker_network_status", "Release the container addresses of a host that is gone"),
    "docker-network install": ("docker_network_install", "Install the Docker network plugin as a systemd service"),
    "docker-network status": ("docker_network_status", "Show the Docker network plugin's hosts, networks and problems"),
    "docker-network uninstall": (
        "docker_network_install",
        "Remove the Docker network plugin and its networks from this host",
    ),
    "doctor": ("doctor", "Check a cluster's security and health, and suggest remedies"),
    "event": ("event", "Send a user event to the agents"),
    "exec": ("exec_", "Run a command remotely on the cluster's nodes"),
    "force-leave": ("leave", "Mark a failed member as having left the cluster"),
    "health": ("health", "List the unhealthy services and failing health checks"),
    "info": ("info", "Show the agent's runtime statistics"),
    "intention check": ("intention", "Check whether intentions allow one service to connect to another"),
    "intention create": ("intention", "Create an intention that allows or denies connections between services"),
    "intention delete": ("intention", "Delete an intention"),
    "intention get": ("intention", "Show an intention"),
    "intention list": ("intention", "List all intentions"),
    "intention match": ("intention", "List the intentions that apply to a service"),
    "join": ("join", "Make the agent join a cluster"),
    "keygen": ("keygen", "Generate a gossip encryption key"),
    "keyring": ("keyring", "List, install, activate and remove gossip encryption keys"),
    "kv copy": ("kv_move", "Copy a key or a folder"),
    "kv delete": ("kv_delete", "Delete a key, or all keys with a prefix"),
    "kv export": ("kv_export", "Export keys as JSON"),
    "kv follow": ("kv_follow", "Stream the changes of keys as they happen"),
    "kv get": ("kv_get", "Print the value of a key, or all keys with a prefix"),
    "kv history": ("kv_history", "Show who changed a key, when, and its former values"),
    "kv import": ("kv_import", "Import keys from the JSON of 'kv export'"),
    "kv move": ("kv_move", "Rename a key or a folder"),
    "kv put": ("kv_put", "Create a key or replace its value"),
    "kv run": ("kv_run", "Start a program with keys as environment variables"),
    "kv sync": ("kv_sync", "Make a folder of keys equal to files"),
    "kv undo": ("kv_undo", "Restore a key or a folder to an earlier state"),
    "leave": ("leave", "Make the agent leave the cluster gracefully and shut down"),
    "lock": ("lock", "Run a command while holding a distributed lock or semaphore"),
    "login": ("login", "Exchange a bearer token for an ACL token, by an auth method"),
    "logout": ("login", "Revoke an ACL token that was created by a login"),
    "maint": ("maint", "Enable or disable maintenance mode for the node or a service"),
    "members": ("members", "List the members of the gossip pool and their status"),
    "migrate": ("migrate", "Migrate keys or a whole running cluster from Consul to pyconsul, or back"),
    "monitor": ("monitor", "Stream the agent's log"),
    "operator autopilot get-config": ("autopilot", "Show the autopilot configuration"),
    "operator autopilot set-config": ("autopilot", "Change the autopilot configuration"),
    "operator autopilot state": ("autopilot", "Show the servers' health and the cluster's failure tolerance"),
    "operator raft list-peers": ("operator_raft", "List the servers in the Raft configuration"),
    "operator raft remove-peer": ("operator_raft", "Remove a dead server from the Raft configuration"),
    "operator raft transfer-leader": ("operator_raft", "Transfer the Raft leadership to another server"),
    "operator raft verify": ("operator_raft", "Check that all servers have the same replicated state"),
    "operator usage instances": ("operator_usage", "Count the nodes, services and service instances"),
    "ready": ("ready", "Check whether the agent can serve reads and writes"),
    "reload": ("reload", "Reload the agent's configuration files"),
    "rtt": ("rtt", "Estimate the network round-trip time between two nodes"),
    "secure": ("secure", "Generate the files for a cluster with TLS, gossip encryption and ACLs"),
    "services deregister": ("services", "Deregister services from the agent"),
    "services register": ("services", "Register services with the agent"),
    "snapshot agent": ("snapshot_agent", "Save snapshots periodically, and delete old ones"),
    "snapshot drill": ("snapshot_agent", "Test-restore a snapshot in a temporary server"),
    "snapshot inspect": ("snapshot", "Verify a snapshot file and summarize its contents"),
    "snapshot restore": ("snapshot", "Restore the cluster's state from a snapshot file"),
    "snapshot save": ("snapshot", "Save a snapshot of the cluster's state to a file"),
    "systemd": ("systemd", "Print a systemd unit that runs an agent"),
    "tls ca create": ("tls_ca", "Create a certificate authority (CA) for the agents' TLS"),
    "tls cert create": ("tls_cert", "Create a TLS certificate for an agent or the command line"),
    "top": ("top", "Show which clients load the servers, and what uses their memory"),
    "validate": ("validate", "Validate an agent's configuration files"),
    "version": ("version", "Show the version of pyconsul and of the Consul API that it implements"),
    "watch": ("watch", "Run a command whenever keys, services, nodes, checks or events change"),
}
"""Each command's module in ``pyconsul_cli.commands`` and its one-line synopsis, by command name."""

TASKS = {
    "Run agents": ("agent", "cluster", "join", "leave", "members", "reload", "systemd", "validate", "version"),
    "Store keys and coordinate programs": ("event", "exec", "kv", "lock", "watch"),
    "Register and find services": ("catalog", "health", "maint", "services"),
    "Connect Docker hosts": ("docker", "docker-network"),
    "Secure a cluster": ("acl", "keygen", "keyring", "login", "logout", "secure", "tls"),
    "Back up, migrate and repair": ("force-leave", "migrate", "operator", "snapshot"),
    "Find out what is wrong": ("debug", "doctor", "info", "monitor", "ready", "rtt", "top"),
    "Configure the service mesh": ("config", "connect", "intention"),
}
"""The first words of all commands, under the headings of the top-level help."""

NEED_UNIX = ("agent", "cluster up", "debug wal", "secure", "snapshot drill", "validate")
NEED_LINUX = ("docker-network", "systemd")
"""The commands that on Windows only print which system they need. ``NEED_LINUX`` also covers their subcommands."""

GROUPS: dict[str, tuple[str, str]] = {
    "acl": (
        "Manage ACL tokens, policies, roles and auth methods",
        (
            "Manages access control (ACLs): tokens, policies, roles, auth methods and binding rules. ACLs need "
            "acl { enabled = true } in the configuration of all agents; pyconsul acl bootstrap then creates the first "
            "token. For a new cluster, pyconsul secure writes all of that. In a running one, the order of the steps "
            "matters: see docs/operate/access-control.md."
        ),
    ),
    "acl auth-method": (
        "Manage ACL auth methods",
        (
            "An auth method verifies the bearer tokens of an external identity provider, such as a CI server or "
            "Kubernetes, so that a login can exchange them for ACL tokens."
        ),
    ),
    "acl binding-rule": (
        "Manage ACL binding rules",
        "A binding rule attaches a role, a policy or an identity to the ACL tokens of logins with an auth method.",
    ),
    "acl policy": (
        "Manage ACL policies",
        "An ACL policy is a named set of rules that grant or deny permissions. It is attached to tokens and roles.",
    ),
    "acl role": (
        "Manage ACL roles",
        "An ACL role is a named set of policies and identities. It is attached to tokens.",
    ),
    "acl templated-policy": (
        "Show the templates of ACL policies",
        "A templated policy is a built-in policy for a common job, such as DNS, with a name filled in if it needs one.",
    ),
    "acl token": (
        "Manage ACL tokens",
        (
            "An ACL token gives a request the permissions of its policies, roles and identities. Requests carry its "
            "secret ID; these commands name it by its accessor ID."
        ),
    ),
    "catalog": (
        "List the datacenters, nodes and services in the catalog",
        "Queries the catalog, which is the servers' replicated registry of nodes and services.",
    ),
    "cluster": (
        "Run a local cluster for development and tests",
        "Runs several servers on this host as one cluster, for development and tests.",
    ),
    "config": (
        "Manage the service mesh's config entries",
        (
            "Manages config entries: the service mesh's configuration, which the servers store. To check an agent's "
            "configuration files, use 'pyconsul validate'."
        ),
    ),
    "connect": (
        "Manage the service mesh's certificate authority (CA)",
        "Manages the certificate authority (CA) of the service mesh, which is also called Connect.",
    ),
    "connect ca": (
        "Show or replace the configuration of the service mesh's CA",
        (
            "Shows or replaces the configuration of the certificate authority (CA) that issues the certificates of the "
            "service mesh."
        ),
    ),
    "docker": (
        "Check and repair Docker's cluster store",
        "Checks and repairs the records that Docker engines with --cluster-store=consul://… keep in the KV store.",
    ),
    "intention": (
        "Manage intentions, which allow or deny connections between services",
        "An intention allows or denies connections from one service to another in the service mesh.",
    ),
    "kv": (
        "Read and write the key-value (KV) store",
        (
            "Reads and writes the keys of the replicated key-value (KV) store, one at a time or as whole folders, and "
            "streams, lists and undoes their changes."
        ),
    ),
    "operator": (
        "Manage Raft and autopilot, and show usage counts",
        (
            "Inspects and changes the servers' Raft configuration and autopilot, and counts service instances. Some of "
            "these commands can cause an outage or lose data if they are used wrongly."
        ),
    ),
    "operator autopilot": (
        "Inspect and configure autopilot",
        "Autopilot monitors the servers' health, promotes new servers to voters, and removes dead ones.",
    ),
    "operator raft": (
        "Manage the Raft peers and the leadership",
        (
            "Lists and removes the servers in the Raft configuration, transfers the leadership, and verifies the "
            "replicated state."
        ),
    ),
    "operator usage": (
        "Show usage counts from the catalog",
        "Counts the nodes, services and service instances in the catalog.",
    ),
    "services": (
        "Register and deregister services with the agent",
        "Registers and deregisters the agent's services. To list services, use 'pyconsul catalog services'.",
    ),
    "snapshot": (
        "Back up and restore the cluster's state",
        "Saves, inspects, tests and restores snapshots, which are backups of a datacenter's replicated state.",
    ),
    "tls": (
        "Create a CA and TLS certificates for the agents",
        "Creates a certificate authority (CA), and TLS certificates for agents and the command line.",
    ),
    "tls ca": (
        "Create a certificate authority (CA) for the agents' TLS",
        "Creates the certificate authority (CA) that signs the TLS certificates of a cluster's agents.",
    ),
    "tls cert": (
        "Create TLS certificates for agents and the command line",
        "Creates TLS certificates that are signed by the cluster's certificate authority (CA).",
    ),
}
"""Each command group's one-line synopsis and help text, by group name."""


def synopsis(name: str) -> str:
    return COMMANDS[name][1] if name in COMMANDS else GROUPS[name][0]


def load(name: str) -> CliCommand:
    """Imports the module of the command ``name``, a key of COMMANDS, and returns the command's declaration."""
    module = import_module(f"pyconsul_cli.commands.{COMMANDS[name][0]}")
    command: CliCommand = module.COMMANDS[name]
    command.name = name
    return command
