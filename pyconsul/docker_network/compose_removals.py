"""Tells whether ``compose up`` or another command has removed a network, if no service was there to disconnect.

``up`` removes a changed network in order to create it anew, and goes on to create the project's containers. After any
other removal, a new process must start before anything is created. The engine's own times show the difference. This is
a heuristic: on a busy host, it may take ``up`` for another command.
"""

import asyncio
import json
import time
from collections.abc import Collection, Iterable
from datetime import datetime
from pathlib import Path
from typing import Any

from pyconsul.docker_network.engine_api import JOIN, EngineApi, filters
from pyconsul.docker_network.overlay.compose import COMPOSE_PROJECT

SAME_PROCESS_SECONDS = 0.015
"""How soon after the end of a removal only the same process can create something.

The same process usually takes 2 to 6 ms. A new one takes 20 ms or more, and through ``docker compose`` twice as long.
"""
BEFORE_SECONDS = 0.5
"""How long before the removal an action counts as part of the same command."""

Event = dict[str, Any]


def is_removal_by_up(
    network: str, began: float, projects: Collection[str], events: Iterable[Event], created: Iterable[float]
) -> bool:
    """Judges the removal of a network that ``began`` at this Unix time.

    ``projects`` now have containers in the network, and ``created`` has the Unix times at which their containers and
    networks were created. ``events`` are the engine's, from BEFORE_SECONDS before the removal on.
    """
    ended, is_down, is_prune = None, False, False
    for event in events:
        at = event["timeNano"] / 1e9
        match event:
            case {"Type": "container", "Action": "destroy", "Actor": {"Attributes": labels}} if at < began:
                is_down |= labels.get(COMPOSE_PROJECT) in projects
            case {"Type": "network", "Action": "prune"} if ended:
                is_prune = True
            case {"Type": "network", "Action": "destroy", "Actor": {"Attributes": {"name": name}}} if name == network:
                if at < began:
                    is_down = False  # Those containers belong to this earlier removal.
                else:
                    ended = at
    if ended is None or is_down or is_prune:
        return False
    return any(began - BEFORE_SECONDS < at < ended + SAME_PROCESS_SECONDS for at in created)


async def was_removed_by_up(engine: EngineApi, network: str, began: float) -> bool:
    """Asks the engine for all that ``is_removal_by_up`` needs.

    Raises EngineError. If the engine's files are unreadable or have changed their format, it raises OSError, ValueError
    or LookupError.
    """
    period = f"since={began - BEFORE_SECONDS:.6f}&until={time.time():.6f}"
    stream = engine.follow(f"/events?{period}&filters={filters({'event': ['destroy', 'prune']})}")
    events = [json.loads(line) async for line in stream if line]
    members = await engine.list_containers(label=COMPOSE_PROJECT, network=network)
    projects = {one["Labels"][COMPOSE_PROJECT] for one in members}
    # Containers have to wait for their project's other networks. A copy of a shared network is not Compose's work.
    created = [
        one["Created"]
        for one in await engine.request("GET", f"/networks?filters={filters({'label': [COMPOSE_PROJECT]})}")
        if one["Labels"][COMPOSE_PROJECT] in projects and JOIN not in (one["IPAM"]["Options"] or ())
    ]
    containers = await engine.list_containers(label=COMPOSE_PROJECT)
    ids = [one["Id"] for one in containers if one["Labels"][COMPOSE_PROJECT] in projects]
    created += await _read_creation_times(engine, ids)
    return is_removal_by_up(
        network, began, projects, events, (datetime.fromisoformat(at).timestamp() for at in created)
    )


async def _read_creation_times(engine: EngineApi, containers: list[str]) -> list[str]:
    """Reads the containers' exact times from the engine's private files, since its API does not give them in time.

    The engine answers no inspection of a container while it starts it. The event ``create`` comes only when the
    container's file system is ready.
    """
    folder = Path((await engine.request("GET", "/info"))["DockerRootDir"], "containers")
    files = [folder / container / "config.v2.json" for container in containers]
    return await asyncio.to_thread(lambda: [json.loads(file.read_bytes())["Created"] for file in files])
