"""Gives pyconsul's modules, and the checks for Windows, only the modules, functions and constants that Windows has.

All other code imports the real ones, and so keeps working. ``names.json`` is the output of ``print_names.py`` on
Windows. The kernel, paths and the shell remain those of Linux.
"""

import builtins
import json
import os
import re
import signal
import socket
import stat
import subprocess
import sys
from functools import cache
from pathlib import Path
from types import ModuleType, SimpleNamespace

IMPORTERS = re.compile(r"pyconsul(_cli)?(\..*)?|.*windows_checks")
RECORDED = json.loads(Path(__file__).with_name("names.json").read_text())
MISSING = {*RECORDED.pop("missing modules").split(), "uvloop"}
NAMES = {module: set(names.split()) for module, names in RECORDED.items()}


class WindowsPopen(subprocess.Popen):
    def __init__(self, *arguments, creationflags=0, **options):
        if any(options.get(name) for name in ("preexec_fn", "pass_fds", "user", "group")):
            raise ValueError("not supported on Windows platforms")
        super().__init__(*arguments, **options, process_group=0)
        self._handle = self.pid


def load_library(name):
    """Only job objects, as process groups."""

    def terminate(job, exit_code):
        try:
            os.killpg(job.value, signal.SIGKILL)
        except ProcessLookupError, PermissionError:
            return False
        return True

    return SimpleNamespace(
        CreateJobObjectW=lambda attributes, name: 1,
        AssignProcessToJobObject=lambda job, process: setattr(job, "value", process.value),
        TerminateJobObject=terminate,
        NtResumeProcess=lambda process: 0,
        CloseHandle=lambda handle: True,
    )


def select_sockets(*arguments):
    if not all(isinstance(each, socket.socket) for files in arguments[:3] for each in files):
        raise OSError(10038, "An operation was attempted on something that is not a socket")
    return sys.modules["select"].select(*arguments)


def only_for_files(function):
    def call(descriptor, *arguments):
        assert not stat.S_ISSOCK(os.fstat(descriptor).st_mode), "on Windows, this number is no file, or another one"
        return function(descriptor, *arguments)

    return call


REPLACED = {
    "os": {"read": only_for_files(os.read), "write": only_for_files(os.write)},
    "sys": {"platform": "win32"},
    "subprocess": {"Popen": WindowsPopen},
    "ctypes": {"WinDLL": load_library},
    "select": {"select": select_sockets},
}


@cache
def on_windows(module):
    class WindowsModule(ModuleType):
        def __getattr__(self, name):
            if name in REPLACED.get(module.__name__, ()):
                return REPLACED[module.__name__][name]
            if module.__name__ in NAMES and name not in NAMES[module.__name__] and not name.startswith("_"):
                raise AttributeError(f"module {module.__name__!r} has no attribute {name!r} on Windows")
            return getattr(module, name)

        def __setattr__(self, name, value):
            setattr(module, name, value)

    return WindowsModule(module.__name__)


def import_on_windows(name, globals=None, locals=None, fromlist=(), level=0, real=builtins.__import__):  # noqa: A002
    # An import by C code has the globals of the nearest Python function, and a list.
    if isinstance(fromlist, list) or not IMPORTERS.fullmatch((globals or {}).get("__name__", "")):
        return real(name, globals, locals, fromlist, level)
    if name in MISSING:
        raise ModuleNotFoundError(f"No module named {name!r} on Windows", name=name)
    module = real(name, globals, locals, fromlist, level)
    if name == "asyncio":
        for method in ("add_signal_handler", "add_reader", "add_writer"):
            setattr(module.SelectorEventLoop, method, getattr(module.AbstractEventLoop, method))
    return on_windows(module) if module.__name__ in NAMES or module.__name__ in REPLACED else module


builtins.__import__ = import_on_windows
