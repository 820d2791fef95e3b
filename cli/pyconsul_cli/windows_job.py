"""Child processes on Windows, which has no signals: a job object ends a child together with its descendants."""

import ctypes
import subprocess
import sys
import weakref
from contextlib import suppress
from typing import Any

from pyconsul.system.windows import CTRL_C_POLL_SECONDS

assert sys.platform == "win32"

CREATE_SUSPENDED = 4
TERMINATED = 1
"""The exit code of the processes in a terminated job, the same as with ``Popen.terminate``."""

_kernel32, _ntdll = ctypes.WinDLL("kernel32"), ctypes.WinDLL("ntdll")
_kernel32.CreateJobObjectW.restype = ctypes.c_void_p


class JobProcess(subprocess.Popen[bytes]):
    """A child process in its own Windows job object, so that it can be killed together with its descendants.

    The process starts suspended, so that it cannot create children before it is in the job.
    """

    def __init__(self, command: str | list[str], **options: Any) -> None:
        self._job = ctypes.c_void_p(_kernel32.CreateJobObjectW(None, None))
        weakref.finalize(self, _kernel32.CloseHandle, self._job)
        super().__init__(command, creationflags=CREATE_SUSPENDED, **options)
        handle = ctypes.c_void_p(vars(self)["_handle"])
        _kernel32.AssignProcessToJobObject(self._job, handle)
        _ntdll.NtResumeProcess(handle)

    def wait(self, timeout: float | None = None) -> int:
        while timeout is None:
            with suppress(subprocess.TimeoutExpired):
                return super().wait(CTRL_C_POLL_SECONDS)
        return super().wait(timeout)

    def end(self, grace_seconds: float) -> int:
        """Kills all processes left in the job once the child exits or the grace period ends.

        Returns the child's exit code.
        """
        with suppress(subprocess.TimeoutExpired):
            self.wait(grace_seconds)
        _kernel32.TerminateJobObject(self._job, TERMINATED)
        self.kill()  # Windows may have refused to put the child into the job.
        return self.wait()
