"""Compares a reloaded configuration with the running one."""

from __future__ import annotations

import msgspec

from pyconsul.config.checks import LOG_LEVELS
from pyconsul.config.runtime_config import SECTIONS, RuntimeConfig
from pyconsul.config.setting import live_fields


class Reload(msgspec.Struct, frozen=True):
    """The result, as names of RuntimeConfig fields.

    ``applied``: changed, and already updated in ``config``. ``restart``: changed, but only a restart applies them.
    """

    config: RuntimeConfig
    applied: tuple[str, ...]
    restart: tuple[str, ...]


_ABOUT = ("warnings", "without_effect", "unprotected", "files")
"""About the configuration; nothing is switched by them."""
_LIVE = frozenset(("checks", "services", "tls", "tokens", "watches"))
"""Fields without a key of their own that a running agent takes over."""


def changes(running: RuntimeConfig, wanted: RuntimeConfig) -> Reload:
    """The changes in ``wanted`` that a running agent can apply. An invalid log level is ignored."""
    applied: list[str] = []
    restart: list[str] = []
    taken: dict[str, object] = {name: getattr(wanted, name) for name in _ABOUT}
    live = live_fields(RuntimeConfig)
    for name in RuntimeConfig.__struct_fields__:
        old, new = getattr(running, name), getattr(wanted, name)
        if old == new or name in _ABOUT:
            continue
        mixed = new if name in _LIVE or name in live else _mixed(old, new)
        if mixed != new:
            restart.append(name)
        if mixed != old:
            applied.append(name)
            taken[name] = mixed
    return Reload(msgspec.structs.replace(running, **taken), tuple(applied), tuple(restart))


def _mixed(old: object, new: object) -> object:
    """A group of settings with the new values that a running agent can apply; anything else stays."""
    if type(old) not in SECTIONS or not isinstance(old, msgspec.Struct):
        return old
    live = {name: getattr(new, name) for name in live_fields(type(old)) | _LIVE if hasattr(new, name)}
    if str(live.get("level", LOG_LEVELS[0])).upper() not in LOG_LEVELS:
        return old
    return msgspec.structs.replace(old, **live)
