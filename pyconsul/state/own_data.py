"""Whether ``primary_datacenter`` is in force. No IO.

Versions before 0.2.0 ignored the setting, so their data is the datacenter's own, and replication would delete it. Such
a datacenter stays its own primary until the operator confirms the setting. Every server reads that from the replicated
state. Design: docs/design/formats.md, "Which datacenter is a secondary one".
"""

from __future__ import annotations

from typing import Protocol

from pyconsul.formats import FORMAT_3
from pyconsul.state.store import Store


class DatacenterSettings(Protocol):
    """The relevant settings, of an agent or of its consensus server."""

    @property
    def datacenter(self) -> str: ...

    @property
    def primary_datacenter(self) -> str: ...

    @property
    def primary_datacenter_confirmed(self) -> bool: ...


def is_unconfirmed(config: DatacenterSettings) -> bool:
    """Whether another datacenter is configured as the primary, and the state decides whether that applies."""
    return config.primary_datacenter not in ("", config.datacenter) and not config.primary_datacenter_confirmed


def keeps_own_data(config: DatacenterSettings, store: Store) -> bool:
    """Whether the datacenter is its own primary although another one is configured.

    The first rule that matches decides:

    - With ``primary_datacenter_confirmed``, or a certificate that the primary's root has signed, it is a secondary.
    - With a CA root of its own, it is its own primary, unless that root was created after the key history began.
    - With format 3 or later, it is a secondary.
    - With a blank state, it is a secondary. A server first catches up with the leader.
    - With policies but no ACL bootstrap, it is a secondary, unless it has exactly one token, the anonymous one.
    - Otherwise it is its own primary.
    """
    if not is_unconfirmed(config):
        return False
    ca, history = store.ca.current, store.history
    if ca is not None:
        if ca.roots[0].signer:
            return False
        # The key history restarts with an upgrade and with a restore: an older root came with the data.
        if not history.on or ca.create_index <= history.since:
            return True
    return store.format < FORMAT_3 and not is_blank(store) and not _has_replicated_acls(store)


def primary_of(config: DatacenterSettings, store: Store) -> str:
    """The datacenter that this one replicates from; empty if it is its own primary."""
    name = config.primary_datacenter
    return "" if name == config.datacenter or keeps_own_data(config, store) else name


def is_blank(store: Store) -> bool:
    """Whether the cluster is new, or this server has not applied its log yet."""
    return (
        store.format < FORMAT_3
        and store.catalog.nodes_index <= 1
        and not store.config_entries.table
        and not store.acl.tokens
    )


def _has_replicated_acls(store: Store) -> bool:
    """Until its bootstrap, a primary datacenter has exactly one token, the anonymous one."""
    acl = store.acl
    return not acl.bootstrap_index and len(acl.policies) > 0 and len(acl.tokens) != 1


def not_in_force(config: DatacenterSettings) -> str:
    """The warning while ``keeps_own_data``: what the setting would do, and the operator's two options."""
    primary = config.primary_datacenter
    return (
        f'primary_datacenter = "{primary}" is not in force, because {config.datacenter} has data of its own. '
        f"As a secondary datacenter, {config.datacenter} loses its config entries, intentions, policies, roles, global "
        f"tokens and root certificate: those of {primary} replace them. To keep them, remove primary_datacenter (or "
        f"acl_datacenter) on all servers. To follow {primary}, set primary_datacenter_confirmed = true on all servers"
    )
