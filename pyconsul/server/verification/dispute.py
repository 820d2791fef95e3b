"""Remembers a dispute, a confirmed difference between servers without a majority, until an operator ends it.

Each server keeps the dispute in a file, and exchanges it with the leader. The dispute is not in the Raft log, because a
new kind of entry would rule out a downgrade.
"""

import asyncio
import logging
from functools import partial

import msgspec

from pyconsul.errors import StorageError
from pyconsul.model.verification import DIFFERS, ServerVerdict, Verification
from pyconsul.server.peer_rpc.rpc_methods import RpcPool
from pyconsul.server.verification.comparison import NO_MAJORITY, parties
from pyconsul.server.verification.messages import EXCHANGE_DISPUTE, ask
from pyconsul.storage.quarantine import QuarantineFiles
from pyconsul.system.log import pairs


class Dispute:
    """This server's record of the current dispute, kept in memory and in the file ``raft/dispute``.

    ``origin`` is the verification that began the dispute, or None while there is no dispute.
    """

    def __init__(self, files: QuarantineFiles, pool: RpcPool, logger: logging.Logger) -> None:
        self.origin: Verification | None = None
        self._saved: Verification | None = None
        self._saving = asyncio.Lock()
        self._files = files
        self._pool = pool
        self._logger = logger
        self._in_thread = partial(asyncio.get_running_loop().run_in_executor, None)

    async def open(self, own_id: str, own_name: str) -> None:
        """Loads the dispute from its file, if there is one. Raises StorageError if the file cannot be read."""
        if (data := await self._in_thread(self._files.dispute)) is not None:
            try:
                self._saved = msgspec.msgpack.decode(data, type=Verification)
            except (msgspec.DecodeError, UnicodeDecodeError) as error:
                self._logger.error("the file raft/dispute is damaged", extra=pairs(error=error))
            self.learn(self._saved)
            # A damaged file still means a dispute, with this server as its party. Otherwise this call does nothing.
            self.learn(Verification(0, 0, [ServerVerdict(own_id, own_name, DIFFERS, [], NO_MAJORITY)]))

    def learn(self, verification: Verification | None) -> None:
        """Begins a dispute if ``verification`` has parties to one, unless a dispute exists already.

        Call ``save`` afterwards.
        """
        if self.origin is None and verification is not None and parties(verification):
            self.origin = verification
            self._logger.error(
                "servers differ without a majority: nothing is quarantined or repaired until an operator decides",
                extra=pairs(index=verification.index, servers=",".join(each.node for each in parties(verification))),
            )

    async def end(self) -> None:
        if self.origin is not None:
            self._logger.info("an operator has verified that all servers agree: the dispute has ended")
            self.origin = None
        await self.save()

    async def save(self) -> None:
        """Updates the file if the dispute has begun or ended. A failure is logged; the next verification retries."""
        async with self._saving:
            if (origin := self.origin) is not self._saved:
                try:
                    await self._in_thread(self._files.set_dispute, msgspec.msgpack.encode(origin) if origin else None)
                    self._saved = origin
                except StorageError as error:
                    self._logger.error("failed to record the dispute for the next start", extra=pairs(error=error))

    async def exchange(self, address: str) -> None:
        """Exchanges disputes with the server at ``address``: if either remembers a dispute, both do afterwards.

        Raises RpcError if the call fails.
        """
        await self.merge(await ask(self._pool, address, EXCHANGE_DISPUTE, self.origin))

    async def merge(self, other: Verification | None) -> Verification | None:
        self.learn(other)
        await self.save()
        return self.origin
