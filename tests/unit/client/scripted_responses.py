"""A transport that gives scripted responses and errors."""

from collections.abc import Awaitable, Callable

from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import RequestError
from pyconsul.client.transport import Call, Helper, Query, Stream, Transport

REFUSED = RequestError("connection refused", refused=True)


class Script:
    """A transport that gives these answers in turn, the last one for ever. Time passes in pauses only."""

    def __init__(self, *answers: Answer | RequestError) -> None:
        self.answers = list(answers)
        self.calls: list[Call] = []
        self.time = 0.0

    def now(self) -> float:
        return self.time

    async def request(self, call: Call) -> Answer:
        self.calls.append(call)
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        if isinstance(answer, RequestError):
            raise answer
        return answer

    async def open(self, call: Call, headers: Query, address: str, silence_s: float) -> Stream:
        raise NotImplementedError

    async def pause(self, seconds: float) -> None:
        self.time += seconds

    def beside(self, work: Callable[[Transport], Awaitable[None]]) -> Helper:
        raise NotImplementedError

    async def close(self) -> None:
        """Nothing is open."""
