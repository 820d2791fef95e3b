"""Collects the responses to a gossip query."""

import asyncio

import msgspec

from pyconsul.gossip.context import QueryReply


class QueryResult(msgspec.Struct):
    """The result of a Serf query: the names of the nodes that acked it, and the response payloads by node."""

    acks: list[str]
    responses: dict[str, bytes]


class PendingQuery:
    """A query in progress. ``enough``: the number of responses that completes it early."""

    def __init__(self, enough: int) -> None:
        self.result = QueryResult([], {})
        self.enough = enough
        self.done: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def finish(self) -> None:
        if not self.done.done():
            self.done.set_result(None)

    def take(self, response: QueryReply) -> None:
        if response.ack:
            self.result.acks.append(response.sender)
            return
        self.result.responses[response.sender] = response.payload
        if self.enough and len(self.result.responses) >= self.enough:
            self.finish()
