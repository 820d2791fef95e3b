"""Compares a reloaded configuration with the running one."""

import msgspec

from pyconsul.config.checks import LOG_LEVELS
from pyconsul.config.runtime_config import SECTIONS, RuntimeConfig
from pyconsul.config.setting import live_fields


class Reload(msgspec.Struct, frozen=True):
    """The outcome of comparing a reloaded configuration with the running one.

    ``applied`` names the changed RuntimeConfig fields whose new values are in ``config``. ``restart`` names the fields
    with changes that need a restart.
    """

    config: RuntimeConfig
    applied: tuple[str, ...]
    restart: tuple[str, ...]


_METADATA = ("warnings", "without_effect", "unprotected", "files")
"""The RuntimeConfig fields that describe the configuration itself. They are copied, and never count as changes."""
_LIVE = frozenset(("checks", "http_roomy_conns_per_client", "services", "tls", "tokens", "watches"))
"""The reloadable fields that are not declared with ``setting``, and so cannot be marked with ``live=True``."""


def changes(running: RuntimeConfig, wanted: RuntimeConfig) -> Reload:
    """Merges the reloadable settings of ``wanted`` into a copy of ``running``, and reports what needs a restart.

    An invalid log level is ignored.
    """
    applied: list[str] = []
    restart: list[str] = []
    taken: dict[str, object] = {name: getattr(wanted, name) for name in _METADATA}
    live = live_fields(RuntimeConfig)
    for name in RuntimeConfig.__struct_fields__:
        old, new = getattr(running, name), getattr(wanted, name)
        if old == new or name in _METADATA:
            continue
        reloaded = new if name in _LIVE or name in live else _reloaded(old, new)
        if reloaded != new:
            restart.append(name)
        if reloaded != old:
            applied.append(name)
            taken[name] = reloaded
    return Reload(msgspec.structs.replace(running, **taken), tuple(applied), tuple(restart))


def _reloaded(old: object, new: object) -> object:
    """Returns the configuration section ``old`` with its reloadable fields taken from ``new``."""
    if type(old) not in SECTIONS or not isinstance(old, msgspec.Struct):
        return old
    live = {name: getattr(new, name) for name in live_fields(type(old)) | _LIVE if hasattr(new, name)}
    if str(live.get("level", LOG_LEVELS[0])).upper() not in LOG_LEVELS:
        return old
    return msgspec.structs.replace(old, **live)
