"""Requests to the Docker Engine of this host."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator
from typing import Any

import aiohttp

from pyconsul.local.docker_api import Versions, versions
from pyconsul_cli.docker_network.overlay.keeper import EngineAwayError, EngineError

BASE = "http://docker"
TIMEOUT_S = 30.0


class EngineApi:
    """Must be made in the event loop. Raises EngineError, and EngineAwayError if nobody is there."""

    def __init__(self, socket_path: str) -> None:
        self._session = aiohttp.ClientSession(connector=aiohttp.UnixConnector(socket_path))
        self._versions: Versions | None = None
        """What the engine that runs now can do."""

    async def close(self) -> None:
        await self._session.close()

    async def versions(self) -> Versions:
        if self._versions is None:
            self._versions = await versions(self._session, BASE)
        return self._versions

    async def ask(self, method: str, path: str, body: object = None, missing: bool = False) -> Any:
        """``missing``: that something is not there is an answer, too: None."""
        try:
            async with (
                asyncio.timeout(TIMEOUT_S),
                self._session.request(method, await self._url(path), json=body) as answer,
            ):
                text = await answer.text()
                if answer.status == 404 and missing:
                    return None
                if answer.status >= 400:
                    raise EngineError(f"the engine refuses it: {_message(text)}")
                return json.loads(text) if text else None
        except TimeoutError as error:
            raise EngineError("the engine does not answer") from error
        except (aiohttp.ClientError, OSError) as error:
            raise self._away(error) from error

    async def follow(self, path: str) -> AsyncIterator[None]:
        """One when it listens, and one for each thing that it tells, until the engine ends."""
        try:
            async with self._session.get(await self._url(path), timeout=aiohttp.ClientTimeout(total=None)) as answer:
                yield None
                async for _ in answer.content:
                    yield None
        except (aiohttp.ClientError, OSError) as error:
            raise self._away(error) from error
        self._versions = None

    async def _url(self, path: str) -> str:
        return f"{BASE}{(await self.versions()).prefix}{path}"

    def _away(self, error: Exception) -> EngineAwayError:
        self._versions = None  # the next one may be another
        return EngineAwayError(f"the engine cannot be reached: {error}")


def _message(text: str) -> str:
    try:
        return str(json.loads(text)["message"])
    except (ValueError, KeyError, TypeError):
        return text.strip()
