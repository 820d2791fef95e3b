"""Compares a reloaded configuration with the running one."""

from typing import Any

import msgspec

from pyconsul.config.keys import CONFIG
from pyconsul.config.runtime_config import SECTIONS, RuntimeConfig
from pyconsul.config.schema import leaves
from pyconsul.config.setting import sources_of

_METADATA = ("warnings", "without_effect", "unprotected", "files")
"""The RuntimeConfig fields that describe the configuration itself. They are copied, and never count as changes."""


def reloaded(running: RuntimeConfig, wanted: RuntimeConfig) -> tuple[RuntimeConfig, list[str]]:
    """Returns ``running`` with the reloadable settings of ``wanted``, and the changed keys that need a restart.

    If no key has changed, but the host has, as when an address template finds another address, fields are named.
    """
    fixed = [f"{path}." for path, key in leaves(CONFIG.keys) if not key.live]
    config = msgspec.structs.replace(
        _merged(running, wanted, fixed), **{name: getattr(wanted, name) for name in _METADATA}
    )
    names = (name for name in RuntimeConfig.__struct_fields__ if name != "fixed_keys")
    if not (fields := [name for name in names if getattr(config, name) != getattr(wanted, name)]):
        return config, []  # A key may have been written in another way, or with its default.
    old, new = running.fixed_keys, wanted.fixed_keys
    changed = sorted(key for key in {*old, *new} if old.get(key) != new.get(key))
    defaults = {path: key.default for path, key in leaves(CONFIG.keys)}
    differing = [key for key in changed if old.get(key, defaults[key]) != new.get(key, defaults[key])]
    return config, differing or changed or fields


def _merged[Section: msgspec.Struct](old: Section, new: Section, fixed: list[str]) -> Section:
    """Returns the section ``old`` with those fields of ``new`` that come from none of the ``fixed`` keys."""
    sources = sources_of(type(old))
    taken: dict[str, Any] = {}
    for name in old.__struct_fields__:
        if type(value := getattr(old, name)) in SECTIONS:
            taken[name] = _merged(value, getattr(new, name), fixed)
        elif name in sources and not any(path.startswith(f"{sources[name]}.") for path in fixed):
            taken[name] = getattr(new, name)
    return msgspec.structs.replace(old, **taken)
