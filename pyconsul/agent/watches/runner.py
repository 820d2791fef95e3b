"""Runs the watches of configuration files: each sends blocking queries to this agent's API, and calls its handler.

A watch waits for its handler. Changes in the meantime are coalesced into the handler's next run.
"""

import asyncio
import logging
import os
from collections.abc import Iterator, Mapping, Sequence

import msgspec

from pyconsul.agent.watches.handlers import handle
from pyconsul.agent.watches.plans import WatchPlan, plans_of
from pyconsul.api.app import App
from pyconsul.api.in_process import read
from pyconsul.client.http.client import Answer
from pyconsul.client.http.environment import token_of
from pyconsul.client.http.errors import AnswerError, SettingsError
from pyconsul.client.http.urls import encode_query, escape_path
from pyconsul.codec.json import raw_items
from pyconsul.errors import PyconsulError
from pyconsul.net.http.response import Response
from pyconsul.net.http.streaming import LARGE_BYTES
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks, errors_logged


class _LocalResponse(Answer):
    """An in-process response of this agent, as the client library's type."""

    __slots__ = ("_index",)

    def __init__(self, response: Response) -> None:
        super().__init__(response.status, {}, response.body)
        self._index = response.info.index or 0

    @property
    def index(self) -> int:
        return self._index

    def json(self) -> object:
        """Parses the body as JSON. A list is parsed item by item, so that a thread does not hold the GIL for long."""
        try:
            if self.body.startswith(b"["):
                return [msgspec.json.decode(item) for item in raw_items(self.body)]
            return msgspec.json.decode(self.body)
        except (ValueError, msgspec.MsgspecError) as error:
            raise AnswerError(f"the answer is not JSON ({error})") from error


class AgentWatches:
    """The running watches of an agent. ``configure`` starts and stops them; ``stop`` does not wait for handlers."""

    def __init__(self, app: App, logger: logging.Logger) -> None:
        self._app = app
        self._logger = logger
        self._running: list[_RunningWatch] = []
        self._tasks = Tasks(lambda error: logger.error("a watch has ended", exc_info=error))

    def configure(self, watches: Sequence[Mapping[str, object]]) -> None:
        """Starts and stops watches to match the configuration. Raises ConfigError if a watch is invalid.

        Unchanged watches keep running, without another run of their handlers.
        """
        plans, warnings = plans_of(watches)
        missing = list(self._with_tokens(plans))
        unchanged = []
        for warning in warnings:
            self._logger.warning(warning)
        for running in self._running:
            if running.plan in missing:
                missing.remove(running.plan)
                unchanged.append(running)
            else:
                running.stop()
        started = [_RunningWatch(plan, self._app, self._logger) for plan in missing]
        for running in started:
            running.task = self._tasks.supervise("watch", running.run, self._logger)
        self._running = unchanged + started

    def _with_tokens(self, plans: list[WatchPlan]) -> Iterator[WatchPlan]:
        """Yields the watch plans, giving the environment's ACL token to those that have none.

        If the environment names a token file that cannot be read, the error is logged and the watch is left out.
        """
        for plan in plans:
            try:
                yield msgspec.structs.replace(plan, token=token_of(os.environ, {"token": plan.token}))
            except SettingsError as error:
                self._logger.error("Failed to run watch", extra=pairs(type=plan.type, error=error))

    async def stop(self) -> None:
        await self._tasks.stop()


class _RunningWatch:
    """The loop of one watch, which repeats its blocking query and calls the handler at each change."""

    def __init__(self, plan: WatchPlan, app: App, logger: logging.Logger) -> None:
        self.plan = plan
        self.task: asyncio.Task[None]
        self._app = app
        self._logger = logger
        self._in_handler = self._stopped = False

    def stop(self) -> None:
        """Stops the watch. A running handler may finish."""
        self._stopped = True
        if not self._in_handler:
            self.task.cancel()

    async def run(self) -> None:
        plan, watch = self.plan, self.plan.watch()
        while not self._stopped:
            target = f"{escape_path(watch.path)}?{encode_query([*watch.query, *plan.query])}"
            try:
                response = _LocalResponse(await read(self._app, target, plan.token))
                if len(response.body) > LARGE_BYTES:
                    news = await asyncio.to_thread(watch.news, response)
                else:
                    news = watch.news(response)
            except PyconsulError as error:
                pause_seconds, fields = watch.failed(error)
                self._logger.error("Watch errored", extra=pairs(**fields))
                await asyncio.sleep(pause_seconds)
                continue
            if news is not None:
                self._in_handler = True
                with errors_logged(self._logger, "Failed to run watch handler"):
                    await handle(plan.handler, news, response.index, self._logger)
                self._in_handler = False
