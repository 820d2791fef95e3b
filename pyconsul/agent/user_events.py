"""What an agent does with the events that users fire: it runs a command, or keeps the event for the HTTP API."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable

from pyconsul.agent.remote_exec import EVENT_NAME, RemoteExec
from pyconsul.gossip.context import GossipEvent
from pyconsul.local.events import EventBuffer
from pyconsul.local.state import LocalState
from pyconsul.state.fsm.commands import Command
from pyconsul.system.tasks import Tasks


class UserEvents:
    """Takes user events. Those in ``kept`` are shown by the HTTP API.

    ``node`` and ``state`` decide which events concern this agent.
    """

    def __init__(
        self, node: str, state: LocalState, read_key: Callable[[str], Awaitable[bytes | None]],
        write: Callable[[Command[bool]], Awaitable[bool]], tasks: Tasks, logger: logging.Logger,
    ) -> None:  # fmt: skip
        """``read_key`` and ``write`` serve the commands: what to run stands in the store, and so does the result."""
        self.kept = EventBuffer()
        self._node = node
        self._state = state
        self._remote_exec = RemoteExec(node, read_key, write, logger)
        self._tasks = tasks

    def receive(self, event: GossipEvent, runs_commands: bool) -> None:
        """Takes an event from gossip. ``runs_commands``: whether this agent runs commands of others."""
        tags = self._state.tags_by_service()
        if event.name != EVENT_NAME:
            self.kept.receive(event.name, event.payload, event.ltime, self._node, tags)
        elif runs_commands:
            self._tasks.start(self._remote_exec.receive(event.payload, event.ltime, tags))
