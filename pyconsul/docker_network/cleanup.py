"""Removes the plugin's overlay networks and its socket from this host. The other hosts keep their networks."""

import asyncio
import logging
from pathlib import Path

from pyconsul.docker_network.engine import DockerEngine, shared_networks
from pyconsul.docker_network.known_networks import KnownNetworks
from pyconsul.docker_network.name_server import ADDRESS
from pyconsul.docker_network.plugin import Plugin
from pyconsul.docker_network.report import Findings
from pyconsul.docker_network.segments import Segments
from pyconsul.system.clock import SystemClock


async def clean_up_host(engine_socket: str, plugin_socket: Path, data_dir: Path) -> None:
    """Removes the overlay networks from this host's Docker Engine and kernel. The plugin must be stopped first.

    A stub plugin rejects the engine's driver calls meanwhile, since the engine would wait for a minute if nothing
    answered. The engine removes a network whatever the driver replies.
    """
    # The stub plugin rejects every driver call, and would log a warning for each.
    logging.getLogger("docker-network").setLevel(logging.ERROR)
    known = KnownNetworks(data_dir)
    engine = DockerEngine(engine_socket, known)
    plugin = Plugin(plugin_socket, None, lambda: None, Findings(SystemClock()))
    segments = Segments("", ADDRESS, data_dir)
    try:
        await plugin.start()
        for (network, _), _ in await shared_networks(engine_socket, data_dir):
            await engine.remove(network.vni)
            for number in known.ids(network.vni):
                known.remove(number)
        await segments.clear()
    finally:
        segments.close()
        await plugin.stop()
        await asyncio.to_thread(plugin_socket.unlink, missing_ok=True)
        await engine.close()
