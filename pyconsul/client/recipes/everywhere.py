"""A service instance that is registered at several agents at once, so that it stays listed while any of them works.

It never moves from one agent to another, because that would end its maintenance mode.
"""

from contextlib import AsyncExitStack, suppress

from pyconsul.client.http.errors import ClientError
from pyconsul.client.recipes.registration import AgentRegistration, AsyncRegistration, Definition, OwnHealth
from pyconsul.client.requests import Requests, is_outage
from pyconsul.client.transport import Transport

START_POLL_S, POLL_S = 0.01, 0.5
"""How often the registrations at the agents are looked at, before and after the first has succeeded."""
SEND_HEALTH_S = 1.0
"""How long ``report`` and ``drain`` wait for one agent. If it takes longer, its next heartbeat tells it."""


class RegistrationEverywhere(AsyncRegistration):
    """The registrations of one instance at all agents of a client. It fails only if all of them fail.

    Each has its own heartbeats, which no hung agent delays.
    """

    def __init__(self, requests: Requests, definition: Definition, ttl_s: float) -> None:
        super().__init__(requests, f"The registration of {definition['ID']}", OwnHealth())
        self._parts = [
            AgentRegistration(requests, self._health, definition, ttl_s, agent=each)
            for each in requests.failover.as_given()
        ]

    def _start(self) -> None:
        super()._start()
        if len(self._parts) == 1:
            remedy = "Give the client all addresses. PYCONSUL_ADDRESSES counts only if it begins with CONSUL_HTTP_ADDR"
            self._requests.warn([f"{self._subject} is at only one agent. {remedy}"])
        for each in self._parts:
            each.start_in_background()

    async def _maintain(self, transport: Transport) -> None:
        deadline = transport.now() + self._requests.retry_s
        while True:
            if any(each.works for each in self._parts):
                self._note_success()
            elif errors := self._errors_if_all_fail():
                refusals = [each for each in errors if not is_outage(each)]
                if refusals or (not self._ready.is_set() and transport.now() >= deadline):
                    raise (refusals or errors)[0]
            await transport.pause(POLL_S if self._ready.is_set() else START_POLL_S)

    async def send_health(self, requests: Requests) -> None:
        """Sends the status to the agents that have not failed. Raises ClientError if it has reached none."""
        for each in self._parts:
            if each.failure is None:
                try:
                    await each.send_health(requests.beside(requests.transport, SEND_HEALTH_S))
                except ClientError as error:
                    each.failure = error
        if errors := self._errors_if_all_fail():
            raise errors[0]

    def _errors_if_all_fail(self) -> list[ClientError]:
        errors = [error for each in self._parts if (error := each.failure) is not None]
        return errors if len(errors) == len(self._parts) else []

    async def _clean_up(self) -> None:
        async with AsyncExitStack() as exits:
            # The stack is unwound backwards, so that an agent which hangs comes last.
            for each in sorted(self._parts, key=lambda each: each.works):
                exits.push_async_callback(_leave, each)

    _leave_inherited = _clean_up


async def _leave(registration: AgentRegistration) -> None:
    with suppress(ClientError):  # It has logged why it fails.
        await registration.__aexit__(None)
