"""The agent's own ACL tokens: from its configuration, or set over HTTP. The latter win, and may be persisted."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from pyconsul.acl.agent_tokens import AgentTokens
from pyconsul.errors import StorageError
from pyconsul.storage.file_queue import run_in_file_queue
from pyconsul.storage.text_file import TextFile

FILE = "acl-tokens.json"


class AgentTokenStore:
    """``folder``: where tokens set over HTTP are persisted; None: nowhere. ``changed`` is called with the new
    tokens.
    """

    def __init__(self, configured: AgentTokens | None = None, folder: Path | None = None) -> None:
        self.now = configured or AgentTokens()
        self._configured = self.now
        self._file = TextFile(folder / FILE) if folder is not None else None
        self.changed: Callable[[AgentTokens], None] = lambda tokens: None
        self._set: dict[str, str] = {}

    @property
    def default(self) -> str:
        """The token for requests that carry none."""
        return self.now.default

    def load(self) -> None:
        """Reads what was set before a restart. Raises StorageError."""
        text = self._file.read() if self._file is not None else None
        if text is not None:
            try:
                self._set = msgspec.json.decode(text, type=dict[str, str])
                msgspec.convert(self._set, AgentTokens)
            except msgspec.MsgspecError as error:
                why = f"{FILE} in the data directory is damaged: remove it and set the tokens again"
                raise StorageError(why) from error
        self._merge()

    def configure(self, configured: AgentTokens) -> None:
        """Applies a reload. As after a restart, only persisted tokens override the configuration."""
        self._configured = configured
        self._set = self._persisted()
        self._merge()

    async def set(self, name: str, secret: str) -> None:
        """``name``: a field of AgentTokens. An empty secret removes the token. Raises StorageError."""
        self._set[name] = secret
        self._merge()
        if self._file is not None:
            await run_in_file_queue(partial(self._file.write, json.dumps(self._persisted())))

    def _persisted(self) -> dict[str, str]:
        return {each: text for each, text in self._set.items() if text} if self._file is not None else {}

    def _merge(self) -> None:
        known = {name: secret for name, secret in self._set.items() if name in AgentTokens.__struct_fields__}
        self.now = msgspec.structs.replace(self._configured, **known)  # a newer version may have set others
        self.changed(self.now)
