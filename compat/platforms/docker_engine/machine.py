"""What makes of a network namespace a machine of its own: processes, mounts and a host name, which all end together."""

import os
import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path

NAMESPACES = ("--mount", "--uts", "--ipc", "--pid")
INIT = """
set -e
hostname "$1"
mount -t tmpfs tmpfs /run
mkdir /run/etc /run/work
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/etc,workdir=/run/work /etc
mount --bind "$2" /var/lib
echo ready
cat
exit
"""
"""The first process. It ends when its input does, at the latest with the test run, and takes all others with it."""


class Machine:
    """Whatever is written to /run and /etc is its own, and gone with it. /var/lib is its ``disk``."""

    def __init__(self, name: str, prefix: Sequence[str], disk: Path) -> None:
        """``prefix`` makes a command run in the machine's network namespace."""
        disk.mkdir(exist_ok=True)
        self._parent = subprocess.Popen(
            [
                *prefix,
                "unshare",
                *NAMESPACES,
                "--fork",
                "--kill-child",
                "--mount-proc",
                "sh",
                "-c",
                INIT,
                "sh",
                name,
                disk,
            ],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        assert self._parent.stdout is not None
        said = self._parent.stdout.readline()
        if said != "ready\n":
            self._parent.kill()
            raise OSError(f"{name} does not start: {said}{self._parent.communicate()[0]}")
        parent = self._parent.pid
        self._init = int(Path(f"/proc/{parent}/task/{parent}/children").read_text())
        self.prefix = ("nsenter", f"--target={self._init}", "--net", *NAMESPACES, "--")

    def kill(self) -> None:
        """As if its power was cut. Returns when none of its processes is left."""
        if self._parent.poll() is None:
            os.kill(self._init, signal.SIGKILL)
        self._parent.communicate()
