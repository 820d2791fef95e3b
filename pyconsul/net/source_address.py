"""Makes connections to server ports come from ``bind_addr``, or else from the address that the system chooses."""

import asyncio
import logging

from pyconsul.codec.host_port import join_host_port
from pyconsul.errors import detached
from pyconsul.system.log import pairs
from pyconsul.system.log_throttle import LogThrottle
from pyconsul.system.oserrors import errno_text

HEAD_START_SECONDS = 0.5
"""How long to wait for a pending connection attempt before relying on an attempt from another source address."""
WARNING_SECONDS = 600.0
"""The minimum interval between warnings that the same host cannot be reached from ``bind_addr``."""
UNBOUND = (
    "Cannot connect from bind_addr, so the connection comes from another address. Check the routes and firewalls "
    "between bind_addr and this server"
)

Attempt = asyncio.Task[asyncio.Transport | OSError]


class SourceAddress:
    """Opens connections from the local IP address ``address``, or from one that the system picks if that fails."""

    def __init__(self, address: str, logger: logging.Logger) -> None:
        self._address = address
        self._logger = logger
        self._throttle = LogThrottle(WARNING_SECONDS)

    async def connect(self, host: str, port: int) -> asyncio.Transport:
        """Connects to ``host:port``, and returns a transport on which the caller sets its own protocol.

        The attempts with and without the bound source address overlap, so that a dead server costs one timeout, not
        two. The caller must apply that timeout. Raises OSError on failure.
        """
        attempts: list[Attempt] = []

        def start(source: str | None) -> Attempt:
            attempts.append(asyncio.create_task(_attempt(host, port, source)))
            return attempts[-1]

        loop, chosen = asyncio.get_running_loop(), None
        try:
            bound = start(self._address)
            await asyncio.wait([bound], timeout=HEAD_START_SECONDS)
            if chosen := _transport(bound):
                return chosen
            began = loop.time()
            first = await _first_connected(bound, start(None))
            if first is _transport(bound) or _source_of(first) == self._address:
                chosen = first
                return chosen
            # Retry from the bound address: the server may have started, or a partition healed, after the first attempt.
            again = start(self._address)
            await asyncio.wait([again], timeout=HEAD_START_SECONDS + min(loop.time() - began, HEAD_START_SECONDS))
            chosen = _transport(bound) or _transport(again) or first
            if chosen is first:
                self._warn(host, port, _source_of(first), _error(again))
            return chosen
        finally:
            for each in attempts:
                if not each.cancel() and (spare := _transport(each)) and spare is not chosen:
                    spare.close()

    def _warn(self, host: str, port: int, source: str, error: OSError | None) -> None:
        if not self._throttle.allows(host, now=asyncio.get_running_loop().time()):
            return
        why = "i/o timeout" if error is None else errno_text(error)
        fields = pairs(server=join_host_port(host, port), bind_addr=self._address, source=source, error=why)
        self._logger.warning(UNBOUND, extra=fields)


async def _attempt(host: str, port: int, source: str | None) -> asyncio.Transport | OSError:
    local = None if source is None else (source, 0)
    try:
        transport, _ = await asyncio.get_running_loop().create_connection(
            asyncio.Protocol, host, port, local_addr=local
        )
    except OSError as error:
        return error
    return transport


async def _first_connected(bound: Attempt, unbound: Attempt) -> asyncio.Transport:
    """Returns the transport of whichever connection attempt succeeds first.

    Raises OSError if both fail, or if one is refused and the other gets no answer, which means that the server is down.
    """
    while not (found := _transport(bound) or _transport(unbound)):
        errors = [error for each in (unbound, bound) if (error := _error(each))]
        refusal = next((each for each in errors if isinstance(each, ConnectionRefusedError)), None)
        running = [each for each in (bound, unbound) if not each.done()]
        if running:
            timeout = HEAD_START_SECONDS if refusal else None
            if (await asyncio.wait(running, timeout=timeout, return_when=asyncio.FIRST_COMPLETED))[0]:
                continue
        raise detached(refusal or errors[0])
    return found


def _transport(attempt: Attempt) -> asyncio.Transport | None:
    result = attempt.result() if attempt.done() else None
    return None if isinstance(result, OSError) else result


def _error(attempt: Attempt) -> OSError | None:
    result = attempt.result() if attempt.done() else None
    return result if isinstance(result, OSError) else None


def _source_of(transport: asyncio.Transport) -> str:
    return str((transport.get_extra_info("sockname") or ("",))[0])
