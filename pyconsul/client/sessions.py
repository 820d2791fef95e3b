"""Sessions, which hold locks and expire when their owner is gone."""

import math
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial

from pyconsul.client.cancellation import shielded
from pyconsul.client.http import error_texts
from pyconsul.client.http.errors import ClientError, StatusError
from pyconsul.client.inheritance import Inheritance
from pyconsul.client.kv import Value, encoded
from pyconsul.client.requests import LOGGER, RemoteSessionError, Requests, encode, is_outage, is_retryable, is_true
from pyconsul.client.transport import Helper, Transport
from pyconsul.codec.duration import format_seconds
from pyconsul.system.forks import Owner
from pyconsul.system.retry import RetryPolicy

TTL_S = 15.0
RETRY = RetryPolicy(1.0)


def hidden_behind(raised: type[BaseException] | None) -> AbstractContextManager[object]:
    """Suppresses cleanup errors if the ``with`` block has raised, so that they do not mask its exception."""
    return suppress(ClientError) if raised is not None else nullcontext()


def requests_after(raised: type[BaseException] | None, requests: Requests, ttl_s: float) -> Requests:
    """Chooses the retry settings for destroying a session after a ``with`` block has ended with ``raised``.

    After an interruption, such as Ctrl-C or a cancellation, somebody is waiting, so the cleanup gets a short deadline.
    But a session without a TTL would stay forever, so it gets all retries.
    """
    is_interrupted = raised is not None and not issubclass(raised, Exception | SystemExit | GeneratorExit)
    return requests.for_interruption() if is_interrupted and ttl_s else requests


class AsyncSession:
    """A session that is renewed in the background, and to which keys can be bound.

    Get one from ``client.session``. Use it as a context manager, or call ``begin`` and ``end``. Its attribute ``id`` is
    the session's ID, which is empty before ``begin`` and after ``end``.
    """

    def __init__(
        self, requests: Requests, name: str = "", ttl_s: float = TTL_S, *, delete: bool = False,
        on_lost: Callable[[], None] = lambda: None, lock_delay_s: float | None = None,
    ) -> None:  # fmt: skip
        """Prepares a session. The renewing task or thread calls ``on_lost`` if the session is lost."""
        self._requests = requests
        self._name = name
        self._ttl_s = ttl_s
        self._lease_s = ttl_s or TTL_S
        """How long the session counts as alive after a renewal. A session without a TTL is renewed too, to notice if it
        has ended with its node."""
        self._lock_delay_s = lock_delay_s
        self._ends_with_agent = True
        """Whether the session has the check ``serfHealth``, which ends it when gossip declares its agent failed."""
        self._behavior = "delete" if delete else "release"
        self._on_lost = on_lost
        self._helper: Helper | None = None
        self._alive_until = -math.inf
        self._owner = Owner()
        self._inheritance: Inheritance | None = None
        self._agent = ""
        """The address of the agent that created the session; empty for the client's first agent."""
        self.protected_threads: Collection[object] = ()
        """The running threads that rely on this session. While there are any, renewals continue even when
        ``asyncio.run`` ends and cancels all tasks."""
        self.id = ""

    @property
    def alive(self) -> bool:
        """Whether the session is active. False once it is known to have ended, or was not renewed within its TTL."""
        return self.remaining_s > 0

    @property
    def remaining_s(self) -> float:
        """The seconds left of the session's TTL since its last successful renewal was sent; 0 if it is not alive."""
        if self.id and self._owner.is_inherited:
            self._warn_if_inherited()
            return 0.0
        return max(self._alive_until - self._requests.transport.now(), 0.0) if self.id else 0.0

    def _warn_if_inherited(self) -> None:
        self._requests.warn(self._owner.warnings(self._subject, "here it holds nothing, and cannot be ended"))

    @property
    def _subject(self) -> str:
        return f'The session "{self._name or self.id}"'

    async def begin(self) -> None:
        """Creates the session on the servers, and starts to renew it three times per TTL.

        Raises StatusError if the servers refuse it, for example because its TTL is below ``session_ttl_min``.
        """
        await begin_session(self, self._requests)

    async def _create(self, fallback: str) -> None:
        """Creates the session at the client's first agent, or during an outage at another one.

        The agent ``fallback``, if not empty, is tried before the first agent. If all fail, the first agent's error is
        raised, since the token may just lack the permission for other nodes.
        """
        own, *others = self._requests.failover.as_given()
        if fallback:
            others.remove(fallback)
            with suppress(ClientError):
                await self._create_at(fallback)
                return
        try:
            await self._create_at(own)
        except ClientError as error:
            for address in others if is_outage(error) else ():
                try:
                    await self._create_at(address)
                except ClientError as refusal:
                    LOGGER.info("No session can be created at %s either: %s", address, refusal)
                    continue
                self._requests.warn([f"{error}. The session is created at {address} instead, and ends with that node"])
                return
            raise

    async def _create_at(self, address: str) -> None:
        requests = self._requests.at(address)
        body: dict[str, object] = {"Name": self._name, "TTL": format_seconds(self._ttl_s), "Behavior": self._behavior}
        if not self._ends_with_agent:
            body["NodeChecks"] = []
        if self._lock_delay_s is not None:
            body["LockDelay"] = format_seconds(self._lock_delay_s)
        began = requests.transport.now()
        try:
            response = await requests.send("PUT", "/v1/session/create", (), encode(body), retry_s=0)
        except StatusError as error:
            if error_texts.NO_NODE.matches(error) and await _is_remote(requests):
                remote = RemoteSessionError(error.code, error.body)
                remote.add_note(f"A session belongs to its agent's node: use an agent in {requests.datacenter}")
                raise remote from None
            raise
        self.id = response.json_object()["ID"]
        self._alive_until = began + self._lease_s
        self._owner, self._agent = Owner(), address
        self._inheritance = Inheritance(self._requests, self._subject)

    async def put(self, key: str, value: Value = b"") -> bool:
        """Writes a key and acquires its lock, so that the key is released or deleted when the session ends.

        Returns False, and writes nothing, if another session holds the key or its lock-delay is running. Raises
        RuntimeError before ``begin`` and after ``end``.
        """
        if not self.id:
            raise RuntimeError("the session has not begun, or has ended: call put() within its with block")
        return is_true(await self._requests.send("PUT", f"/v1/kv/{key}", (("acquire", self.id),), encoded(value)))

    async def end(self) -> None:
        """Destroys the session, which releases or deletes all keys that it has locked.

        If this call fails or is interrupted, the session is no longer renewed, and expires. The servers wait twice the
        TTL for that, to allow for late renewals.
        """
        if not adopt_session(self) and self.id:
            self._warn_if_inherited()
        await end_session(self, self._requests)

    async def _destroy(self, session: str, requests: Requests) -> None:
        try:
            if self._helper is not None:
                await self._helper.stop()
        finally:
            if session and not self._owner.is_inherited:
                await requests.at(self._agent).send("PUT", f"/v1/session/destroy/{session}")

    async def __aenter__(self) -> AsyncSession:
        await self.begin()
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        adopt_session(self)
        with hidden_behind(kind):
            await end_session(self, requests_after(kind, self._requests, self._ttl_s))

    async def _keep_renewing(self, transport: Transport) -> None:
        try:
            await self._renew(transport)
        except BaseException as error:
            if self.id and self.protected_threads and not isinstance(error, Exception | GeneratorExit):
                self._helper = transport.beside(self._keep_renewing)
            raise

    async def _renew(self, transport: Transport) -> None:
        """Renews the session three times per TTL, and calls ``on_lost`` once it has ended.

        Unless the servers report the session as gone, failures are retried until the TTL has passed: a server that does
        not respond may merely be partitioned.
        """
        part_s = self._lease_s / 3
        path = f"/v1/session/renew/{self.id}"
        pause_s = self.remaining_s - 2 * part_s
        while True:
            await transport.pause(max(min(pause_s, self.remaining_s), 0.0))
            began, remaining_s = transport.now(), self.remaining_s
            if not remaining_s:
                break
            try:
                await self._requests.at(self._agent).beside(transport, min(part_s, remaining_s)).send("PUT", path)
                self._alive_until = began + self._lease_s
                pause_s = self.remaining_s - 2 * part_s
            except ClientError as error:
                if isinstance(error, StatusError) and error.code == 404:
                    self._alive_until = -math.inf
                pause_s = min(RETRY.delay(), part_s)
        self._on_lost()


def adopt_session(session: AsyncSession) -> bool:
    """Lets a forked child take over a session to end it, if no other process uses it. Returns whether it did."""
    if is_adopted := bool(session._owner.is_inherited and session._inheritance and session._inheritance.claim()):
        session._owner = Owner()
    return is_adopted


async def begin_session(
    session: AsyncSession, requests: Requests, fallback: str = "", *, ends_with_agent: bool = True
) -> str:
    """Creates the session with the retry settings of ``requests``, and starts renewing it.

    ``fallback`` is an agent to try first. Without ``ends_with_agent``, the failure of its agent does not end the
    session before its TTL. Returns the address of the session's agent, empty for the client's first.
    """
    session._ends_with_agent = ends_with_agent
    await requests.retry(partial(session._create, fallback), _may_create_again)
    session._helper = session._requests.transport.beside(session._keep_renewing)
    return session._agent


async def end_session(session: AsyncSession, requests: Requests) -> None:
    """Stops renewing the session, and destroys it with the timeout and retry settings of ``requests``."""
    ended, session.id = session.id, ""  # Clearing the ID stops further renewals.
    if session._inheritance is not None:
        session._inheritance.renounce()
    await shielded(requests, partial(session._destroy, ended, requests))


async def is_stranded(session: AsyncSession) -> bool:
    """Returns whether a session outlasts an agent that has failed, and so can no longer be renewed.

    The servers would still let such a session acquire a key. Its agent is asked only if requests now go to another one.
    """
    requests = session._requests
    if session._ends_with_agent or requests.failover.in_order()[0] == session._agent:
        return False
    try:
        await requests.at(session._agent).for_cleanup().send("PUT", f"/v1/session/renew/{session.id}")
    except ClientError as error:
        LOGGER.info("%s cannot be renewed, and is replaced: %s", session._subject, error)
        return True
    return False


def _may_create_again(error: ClientError) -> bool:
    return is_retryable(False, error) or (is_outage(error) and error_texts.NODE_NOT_READY.matches(error))


async def _is_remote(requests: Requests) -> bool:
    """Returns whether the requests go to another datacenter than the agent's.

    It compares the Raft peers of both, because reading them needs no ACL permission.
    """
    if not requests.datacenter:
        return False
    own = (await requests.local().send("GET", "/v1/status/peers")).json_strings()
    named = (await requests.send("GET", "/v1/status/peers", retry_s=0)).json_strings()
    return bool(own and named) and set(own).isdisjoint(named)
