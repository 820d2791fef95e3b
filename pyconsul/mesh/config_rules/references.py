"""Checks that writing or deleting a config entry does not conflict with the other stored entries."""

from collections.abc import Iterator

from pyconsul.codec.quote import quote
from pyconsul.mesh.config_rules.parts import Errors, Fields, multierror
from pyconsul.model.config_entry import INGRESS, INTENTIONS, TERMINATING, ConfigEntry
from pyconsul.state.config_entries import ConfigEntries

_JWT_PROVIDER = "jwt-provider"
_OTHER_GATEWAY = {INGRESS: TERMINATING, TERMINATING: INGRESS}


def write_conflicts(entries: ConfigEntries, new: ConfigEntry) -> Errors:
    """Yields errors if a new or replaced config entry conflicts with the stored entries.

    It checks for a gateway of the other kind with the same name, for a switch to permissive mutual TLS that the
    ``mesh`` entry does not allow, and for references to missing JWT providers. Discovery chains are left to
    ``check_chains``.
    """
    other = _OTHER_GATEWAY.get(new.kind, "")
    if other and entries.get(other, new.name) is not None:
        yield (
            f"cannot create a {quote(new.kind)} config entry with name {quote(new.name)}, "
            f"a {quote(other)} config entry with that name already exists"
        )
    old, mesh = entries.get(new.kind, new.name), entries.get("mesh", "mesh")
    becomes_permissive = new.fields.get("MutualTLSMode") == "permissive" != (old and old.fields.get("MutualTLSMode"))
    if becomes_permissive and not (mesh and mesh.fields.get("AllowEnablingPermissiveMutualTLS")):
        why = "AllowEnablingPermissiveMutualTLS=false in the mesh config entry"
        yield f"cannot set MutualTLSMode=permissive because {why}"
    if new.kind == INTENTIONS:
        missing = [name for name in dict.fromkeys(_providers(new.fields)) if entries.get(_JWT_PROVIDER, name) is None]
        yield from multierror(f"Referenced JWT Provider does not exist. Provider Name: {name}" for name in missing)


def delete_conflicts(entries: ConfigEntries, kind: str, name: str) -> Errors:
    for intention in entries.of_kind(INTENTIONS) if kind == _JWT_PROVIDER else ():
        if name in _providers(intention.fields):
            yield (
                "cannot delete jwt provider config entry referenced by an intention. "
                f"Provider name: {name}, intention name: {intention.name}"
            )


def _providers(intentions: Fields) -> Iterator[str]:
    """Yields the names of the JWT providers that a service's intentions refer to."""
    permissions = (each for source in intentions["Sources"] for each in source.get("Permissions") or ())
    for part in (intentions, *permissions):
        for provider in (part.get("JWT") or {}).get("Providers") or ():
            yield provider.get("Name", "")
