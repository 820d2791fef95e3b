"""Describes the exception that stops a server, without the data that it was working on."""

from __future__ import annotations

import traceback
from pathlib import PurePath

from pyconsul.errors import PyconsulError

FRAMES_MAX = 8


def locate(error: BaseException) -> str:
    """The exception's type and where it was raised, innermost first. Its message may quote a secret."""
    frames = list(traceback.walk_tb(error.__traceback__))[-FRAMES_MAX:]
    places = (f"{PurePath(frame.f_code.co_filename).name}:{line} {frame.f_code.co_name}" for frame, line in frames)
    return f"{type(error).__name__} at {' < '.join(reversed(list(places)))}"


def describe(error: BaseException) -> str:
    """The message of an error that was raised on purpose, else ``locate(error)``."""
    return str(error) if isinstance(error, PyconsulError) else locate(error)
