"""Lets a handler wait for a read or a write of the replicated state without a task.

For a small request, a task with its future and its turns of the event loop costs more than the request's own work.
"""

from collections.abc import Callable
from functools import partial

from pyconsul.api.blocking import respond_after
from pyconsul.api.call import Call
from pyconsul.api.errors import error_response
from pyconsul.errors import PyconsulError
from pyconsul.net.http.response import Answer, Deferred, Response
from pyconsul.server.backend import ReadMode
from pyconsul.state.fsm.commands import Command


def respond_when_fresh(call: Call, mode: ReadMode, respond: Callable[[], Answer]) -> Answer:
    """Calls ``respond`` once the local state is fresh enough for the consistency mode, which may be at once."""
    if call.api.consensus.read_now(mode) is not None:
        return respond()
    return respond_after(partial(call.caller.read_then, mode), call.caller.time_slices, lambda _: respond())


def respond_to_write[R](
    call: Call, command: Command[R], respond: Callable[[R], Response], apply_prefix: str = "", by: bytes = b""
) -> Deferred:
    """Replicates a command through Raft, and responds with what ``respond`` makes of its result.

    ``respond`` runs while log entries are applied, so it must be quick. ``apply_prefix`` is put before the message of
    an error from the state machine. ``by`` names the author for the key history.
    """
    answer = Deferred()

    def done(result: R | PyconsulError) -> None:
        if isinstance(result, PyconsulError):
            response = error_response(call.caller.from_server(result), apply_prefix)
        else:
            try:
                response = respond(result)
            except Exception as error:  # It must not reach the Raft loop.
                response = error_response(error)
        answer.resolve(response)

    call.api.consensus.submit(command, done, by, call.precondition)
    return answer
