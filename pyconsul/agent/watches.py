"""Runs the watches of configuration files: each asks this agent's API for changes, and gives them to its handler.

A watch waits for its handler. What changes meanwhile, the handler gets together when it is run again.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence

import msgspec

from pyconsul.agent.watch_handlers import handle
from pyconsul.agent.watch_plans import Plan, plans_of
from pyconsul.api.app import App
from pyconsul.api.own_requests import read
from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import AnswerError
from pyconsul.client.http.urls import encode_query, escape_path
from pyconsul.client.http.watch import NO_NEWS
from pyconsul.codec import json
from pyconsul.codec.duration import SECOND, format_duration
from pyconsul.errors import PyconsulError
from pyconsul.net.http.large_answers import LARGE_BYTES
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks, errors_logged


class OwnAnswer(Answer):
    """An answer of this agent. ``parts``: its body, see ``own_requests.read``."""

    __slots__ = ("_parts",)

    def __init__(self, status: int, head: bytes, parts: list[bytes]) -> None:
        lines = (line.partition(": ") for line in head.decode("latin-1").splitlines())
        super().__init__(status, {name.lower(): value for name, _, value in lines}, b"".join(parts))
        self._parts = parts

    def json(self) -> object:
        """Part by part, so that a thread can do it beside the event loop."""
        try:
            first, *more = (msgspec.json.decode(part) for part in self._parts)
        except (ValueError, msgspec.MsgspecError) as error:
            raise AnswerError(f"the answer is not JSON ({error})") from error
        for part in more:
            first += part
        return first


class Watches:
    """``configure`` starts and stops them; ``stop`` also ends their handlers."""

    def __init__(self, app: App, logger: logging.Logger) -> None:
        self._app = app
        self._logger = logger
        self._running: list[_Running] = []
        self._tasks = Tasks(lambda error: logger.error("a watch has ended", exc_info=error))

    def configure(self, watches: Sequence[Mapping[str, object]]) -> None:
        """Those that are there already go on, without another run of their handlers. Raises ConfigError."""
        missing, warnings = plans_of(watches)
        kept = []
        for warning in warnings:
            self._logger.warning(warning)
        for running in self._running:
            if running.plan in missing:
                missing.remove(running.plan)
                kept.append(running)
            else:
                running.end()
        started = [_Running(plan, self._app, self._logger) for plan in missing]
        for running in started:
            running.task = self._tasks.start(running.run())
        self._running = kept + started

    async def stop(self) -> None:
        await self._tasks.stop()


class _Running:
    """One watch."""

    def __init__(self, plan: Plan, app: App, logger: logging.Logger) -> None:
        self.plan = plan
        self.task: asyncio.Task[None]
        self._app = app
        self._logger = logger
        self._handles = self._ended = False

    def end(self) -> None:
        """A handler that is running ends its work."""
        self._ended = True
        if not self._handles:
            self.task.cancel()

    async def run(self) -> None:
        plan, watch = self.plan, self.plan.watch()
        while not self._ended:
            target = f"{escape_path(watch.path)}?{encode_query([*watch.query, *plan.query])}"
            try:
                response, parts = await read(self._app, target, plan.token)
                answer = OwnAnswer(response.status, response.head, parts)
                if len(answer.body) > LARGE_BYTES:
                    news = await asyncio.to_thread(watch.news, answer)
                else:
                    news = watch.news(answer)
            except PyconsulError as error:
                pause_s = watch.failed()
                told = pairs(type=watch.type, error=error, retry=format_duration(pause_s * SECOND))
                self._logger.error("Watch errored", extra=told)
                await asyncio.sleep(pause_s)
                continue
            if news is not NO_NEWS:
                self._handles = True
                with errors_logged(self._logger, "Failed to run watch handler"):
                    await handle(plan.handler, json.encode(news) + b"\n", answer.index, self._logger)
                self._handles = False
