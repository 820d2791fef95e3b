"""Keeps the module names of earlier releases importable after their code has moved.

This covers what programs may depend on: the client library, its exceptions, and the argument types of
``pyconsul.testing``.

``ReleasedModules`` is the last finder in ``sys.meta_path``, so it is asked only for modules that have no file. Type
checkers cannot see it, so each entry of ``MOVED`` also has a stub, such as ``client/errors.pyi``.
"""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from types import ModuleType

MOVED: dict[str, tuple[str, ...]] = {
    "api.request": ("net.http.request",),
    "api.response": ("net.http.response",),
    "api.server": ("net.http.server",),
    "client.errors": ("client.http.errors",),
    "client.holders": ("client.locks",),
    "client.http1": ("client.http.dial", "client.http.errors", "client.http.http1"),
    "client.oserrors": ("system.oserrors",),
    "client.settings": ("client.http.environment", "client.http.settings"),
    "client.tls": ("client.http.tls",),
    "client.urls": ("client.http.urls",),
    "clock": ("system.clock",),
    "fsm": (),
    "fsm.commands": ("state.fsm.commands",),
    "http": (),
    **{f"http.{name}": (f"net.http.{name}",) for name in ("request", "response", "server", "settings")},
    "http_client": (),
    **{f"http_client.{name}": (f"client.http.{name}",) for name in ("client", "errors", "http1", "settings")},
    "records": (),
    **{f"records.{name}": (f"model.{name}",) for name in ("acl", "autopilot", "catalog", "kv", "session", "txn")},
}
"""Maps each old module to the modules that define its names today, relative to ``pyconsul``. Packages map to ()."""


class ReleasedModules:
    """An ``importlib`` finder and loader that builds each old module from the modules that replaced it."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        package, _, rest = name.partition(".")
        if package != "pyconsul" or rest not in MOVED:
            return None
        from importlib.machinery import ModuleSpec

        # The annotation asks for a subclass of importlib.abc.Loader, but importing that takes longer than running a CLI
        # command.
        return ModuleSpec(name, self, is_package=not MOVED[rest])  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Returns None, which tells ``importlib`` to create a default module object."""

    def exec_module(self, module: ModuleType) -> None:
        from importlib import import_module

        for source in MOVED[module.__name__.removeprefix("pyconsul.")]:
            names = vars(import_module(f"pyconsul.{source}"))
            vars(module).update({name: value for name, value in names.items() if not name.startswith("_")})
