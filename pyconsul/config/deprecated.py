"""Deprecated configuration keys, and their replacements."""

from pyconsul.config.schema import Tree, look_up, put

MOVED = {
    "acl.tokens.agent_master": "acl.tokens.agent_recovery",
    "acl_agent_master_token": "acl.tokens.agent_recovery",
    "acl_agent_token": "acl.tokens.agent",
    "acl_token": "acl.tokens.default",
    "acl.tokens.master": "acl.tokens.initial_management",
    "acl_master_token": "acl.tokens.initial_management",
    "acl_replication_token": "acl.tokens.replication",
    "enable_acl_replication": "acl.enable_token_replication",
    "acl_datacenter": "primary_datacenter",
    "acl_default_policy": "acl.default_policy",
    "acl_down_policy": "acl.down_policy",
    "acl_ttl": "acl.token_ttl",
    "acl_enable_key_list_policy": "acl.enable_key_list_policy",
    "start_join": "retry_join",
    "start_join_wan": "retry_join_wan",
    "raft_boltdb": "raft_logstore.boltdb",
    "ca_file": "tls.defaults.ca_file",
    "ca_path": "tls.defaults.ca_path",
    "cert_file": "tls.defaults.cert_file",
    "key_file": "tls.defaults.key_file",
    "tls_cipher_suites": "tls.defaults.tls_cipher_suites",
    "tls_min_version": "tls.defaults.tls_min_version",
    "verify_incoming": "tls.defaults.verify_incoming",
    "verify_incoming_https": "tls.https.verify_incoming",
    "verify_incoming_rpc": "tls.internal_rpc.verify_incoming",
    "verify_outgoing": "tls.defaults.verify_outgoing",
    "verify_server_hostname": "tls.internal_rpc.verify_server_hostname",
    "ui": "ui_config.enabled",
    "ui_dir": "ui_config.dir",
    "ui_content_path": "ui_config.content_path",
}
"""The new key for each deprecated one, in the order of Consul's warnings."""

TLS_VERSIONS = {"tls10": "TLSv1_0", "tls11": "TLSv1_1", "tls12": "TLSv1_2", "tls13": "TLSv1_3"}
"""The new spellings of the deprecated values of ``tls_min_version``."""

_IMPLIED = {
    "acl_datacenter": ("acl.enabled", True),
    "acl_replication_token": ("acl.enable_token_replication", True),
    "verify_incoming": ("tls.grpc.verify_incoming", False),
}
"""Maps a deprecated key to an additional (key, value) that it implies.

An implied True always applies. An implied False applies only if the additional key is not set explicitly.
"""


def modernize(tree: Tree) -> list[str]:
    """Renames the deprecated keys of one configuration source in place, and returns deprecation warnings.

    If the new key is set as well, its value wins, except that lists are concatenated.
    """
    warnings = []
    if tree.pop("acl_enforce_version_8", None) is not None:
        warnings.append('config key "acl_enforce_version_8" is deprecated and should be removed')
    for old, new in MOVED.items():
        value = look_up(tree, old)
        if value is None:
            continue
        put(tree, old, None)
        if old == "tls_min_version" and value in TLS_VERSIONS:
            version = TLS_VERSIONS[str(value)]
            warnings.append(f"'tls_min_version' value '{value}' is deprecated, please specify '{version}' instead")
            value = version
        current = look_up(tree, new)
        if isinstance(value, list) and isinstance(current, list):
            put(tree, new, [*current, *value])
        elif current is None:
            put(tree, new, value)
        if old in _IMPLIED:
            path, wanted = _IMPLIED[old]
            if wanted or look_up(tree, path) is None:
                put(tree, path, wanted)
        warnings.append(f"The '{old}' field is deprecated. Use the '{new}' field instead.")
    if tree.pop("tls_prefer_server_cipher_suites", None) is not None:
        warnings.append("The 'tls_prefer_server_cipher_suites' field is deprecated and will be ignored.")
    return warnings
