"""Handles user events: runs a remote exec job, or buffers the event for the HTTP API."""

import logging
from collections.abc import Awaitable, Callable

from pyconsul.agent.remote_exec import EVENT_NAME, RemoteExec
from pyconsul.gossip.context import GossipEvent
from pyconsul.local.events import EventBuffer
from pyconsul.local.state import LocalState
from pyconsul.state.fsm.commands import Command
from pyconsul.system.tasks import Tasks, errors_logged


class UserEvents:
    """Receives user events. The HTTP API lists those in ``buffer``.

    ``state`` decides which events' filters match this agent.
    """

    def __init__(
        self, state: LocalState, read_key: Callable[[str], Awaitable[bytes | None]],
        write: Callable[[Command[bool]], Awaitable[bool]], tasks: Tasks, logger: logging.Logger,
    ) -> None:  # fmt: skip
        """Sets up the event buffer and remote exec, which uses ``read_key`` and ``write`` for its jobs and results."""
        self.buffer = EventBuffer()
        self._state = state
        self._remote_exec = RemoteExec(state.node, read_key, write, logger)
        self._tasks = tasks
        self._logger = logger

    def receive(self, event: GossipEvent, runs_commands: bool) -> None:
        """Handles an event from gossip. ``runs_commands``: whether remote exec is enabled."""
        tags = self._state.tags_by_service()
        if event.name != EVENT_NAME:
            self.buffer.receive(event.name, event.payload, event.ltime, self._state.node, tags)
        elif runs_commands:
            self._tasks.start(self._execute(self._remote_exec.receive(event.payload, event.ltime, tags)))

    async def _execute(self, job: Awaitable[None]) -> None:
        """Runs a remote exec job and logs its exceptions. Any member can send a job, so none may stop the agent."""
        with errors_logged(self._logger, "remote exec failed"):
            await job
