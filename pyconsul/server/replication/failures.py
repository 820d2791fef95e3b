"""Describes the exception that stops a server, without revealing the data that the server was working on."""

import traceback
from pathlib import PurePath

from pyconsul.errors import PyconsulError

FRAMES_MAX = 8


def locate(error: BaseException) -> str:
    """Returns the exception's type and its stack frames, innermost first.

    The exception's message is left out, because it may quote a secret.
    """
    frames = list(traceback.walk_tb(error.__traceback__))[-FRAMES_MAX:]
    places = (f"{PurePath(frame.f_code.co_filename).name}:{line} {frame.f_code.co_name}" for frame, line in frames)
    return f"{type(error).__name__} at {' < '.join(reversed(list(places)))}"


def describe(error: BaseException) -> str:
    """Returns the message of one of pyconsul's own errors, and only the type and location of any other exception."""
    return str(error) if isinstance(error, PyconsulError) else locate(error)
