"""The program inside the guest: two hosts, each with a network card and the data plane of the Docker plugin.

Each host is a process with its own network and mounts. It runs the methods of ``GuestHost`` that the tests name on its
serial port, and sends back their results or exceptions.
"""

import asyncio
import os
import shutil
import subprocess
import tty
from multiprocessing.connection import Connection
from pathlib import Path

from pyconsul.docker_network.data_plane import DataPlane
from pyconsul.docker_network.name_server import ADDRESS
from pyconsul.docker_network.name_servers import NameServers
from pyconsul.docker_network.overlay.allocations import Allocations
from pyconsul.docker_network.overlay.identity import Identity
from pyconsul.docker_network.overlay.local_endpoints import LocalEndpoints
from pyconsul.docker_network.overlay.names import Directory
from pyconsul.docker_network.overlay.records import BrokenPath, Network
from pyconsul.docker_network.overlay.view import View
from pyconsul.docker_network.ping import RETRY_SECONDS, Pinger, Pongs
from pyconsul.docker_network.segments import Segments, mac_of
from pyconsul.docker_network.wireguard import has_wireguard
from pyconsul.system.clock import SystemClock, system_random

DATA_DIR = Path("/run/plugin")
PROGRAMS = Path("/run/bin")
"""The whole PATH. It lacks wireguard-go, so that nothing can stand in for the kernel's WireGuard."""
HOST = """
mount --make-rprivate /
for folder in /run/netns {data_dir}; do mkdir -p $folder; mount -t tmpfs none $folder; done
nsenter --net=/proc/1/ns/net ip link set eth{number} netns {process} name lan
ip link set lo up
ip link set lan up
"""
CONTAINER = """
ip netns add {name}
ip link set {name} netns {name}
ip -netns {name} address add {address}/24 dev {name}
ip -netns {name} link set {name} up
"""


def shell(script: str) -> str:
    done = subprocess.run(["/bin/sh", "-ec", script], capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise OSError(f"{script} ends with {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout.strip()


class GuestHost:
    """Calls the data plane as the plugin's daemon and driver do. The tests play the part of the store and of Docker."""

    def __init__(self) -> None:
        self._segments = Segments("", ADDRESS, DATA_DIR)
        self._new_plugin()

    def _new_plugin(self) -> None:
        self._pongs = Pongs(SystemClock())
        directory = Directory(self._pongs.answers, View(()), LocalEndpoints(Allocations()), {})
        self._pinger = Pinger(Identity(), self._pongs, directory.correct)
        self._names = NameServers(self._segments, directory, None, SystemClock(), system_random())
        self._plane = DataPlane(self._segments, self._names, self._pinger, self._pongs)
        self._peers: dict[str, str] = {}

    async def shell(self, script: str) -> str:
        return await asyncio.to_thread(shell, script)

    async def has_wireguard(self) -> bool:
        return await asyncio.to_thread(has_wireguard)

    async def start_plugin(self, address: str) -> None:
        """Starts the plugin, or tells the running one that the host has another address."""
        await self._plane.resume()
        await self._plane.start(address)

    async def stop_plugin(self) -> None:
        self._pinger.stop()
        await self._names.stop()
        self._new_plugin()

    async def uninstall(self) -> None:
        await self.stop_plugin()
        await self._segments.clear()

    async def key(self) -> str:
        return self._plane.key

    async def renew_key(self) -> None:
        await self._plane.renew_key()

    async def set_peers(self, peers: dict[str, str]) -> None:
        self._peers = peers
        await self._plane.set_peers(peers)

    async def run_container(self, network: Network, address: str) -> int:
        """Makes a network namespace with the network's name and this address in it. Returns the container's MTU."""
        mtu = await self._plane.make(network)
        await self._segments.connect(network.vni, network.name, mac_of(address), [address], mtu)
        await self.shell(CONTAINER.format(name=network.name, address=address))
        return mtu

    async def check_paths(self, network: Network) -> set[BrokenPath]:
        """Does the plugin's periodic check of the paths, once all other hosts answer its pings."""
        while not all(map(self._pongs.answers, self._peers)):
            self._pinger.ping(self._peers)
            await asyncio.sleep(RETRY_SECONDS / 10)
        return await self._plane.broken_paths([network])


async def serve(line: Connection) -> None:
    host = GuestHost()
    line.send("ready")
    while True:
        method, arguments = await asyncio.to_thread(line.recv)
        (outcome,) = await asyncio.gather(getattr(host, method)(*arguments), return_exceptions=True)
        line.send(outcome)


def main() -> None:
    os.environ["PATH"] = "/usr/sbin:/usr/bin"
    PROGRAMS.mkdir()
    for name in ("wg", "ip", "ss", "nsenter", "mount"):
        (PROGRAMS / name).symlink_to(str(shutil.which(name)))
    for name in {*shell("busybox --list").split()} - {path.name for path in PROGRAMS.iterdir()}:
        (PROGRAMS / name).symlink_to(str(shutil.which("busybox")))
    os.environ["PATH"] = str(PROGRAMS)
    number = 1 if os.fork() else 0
    os.unshare(os.CLONE_NEWNET | os.CLONE_NEWNS)
    shell(HOST.format(data_dir=DATA_DIR, number=number, process=os.getpid()))
    port = os.open(f"/dev/ttyS{number + 1}", os.O_RDWR | os.O_NOCTTY)
    tty.setraw(port)
    asyncio.run(serve(Connection(port)))


if __name__ == "__main__":
    main()
