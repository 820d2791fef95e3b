"""Lets a follower authorize a write from its possibly stale state, without first catching up with the leader.

Such an optimistic write saves a round trip. The leader checks that the authorization still holds
(rpc/forwarding/preconditions.py). See docs/design/clients.md, "Writes at a follower".
"""

from collections.abc import Callable

from pyconsul.acl.resolver import ResolvedToken
from pyconsul.api.call import Call
from pyconsul.errors import NotAppliedError, PyconsulError
from pyconsul.net.http.response import Answer, Deferred, Response
from pyconsul.server.backend import Precondition


def write_optimistically[T](
    precondition: Precondition | None,
    authorize: Callable[[], ResolvedToken],
    submit: Callable[[Precondition, Callable[[T | NotAppliedError], None]], None],
    done: Callable[[T], None],
    fall_back: Callable[[], None],
) -> None:
    """Authorizes a write from a follower's possibly stale state, and submits it for the leader to check again.

    Afterwards it calls either ``done`` with the write's result, or ``fall_back``.

    ``authorize`` checks the token against this server's state. ``submit`` starts the write, and passes the result to
    its callback. Both refuse by raising PyconsulError, before anything is sent.

    ``fall_back`` has to catch up with the leader, authorize the write again, and repeat it. So it is called only if the
    write is certainly not applied. An error that leaves the outcome unknown goes to ``done``, like any other result.
    """

    def attempted(result: T | NotAppliedError) -> None:
        if isinstance(result, NotAppliedError):
            fall_back()
        else:
            done(result)

    try:
        # A token without an index was resolved by the primary datacenter, so the leader cannot tell if it has changed.
        if precondition is not None and authorize().index is not None:
            submit(precondition, attempted)
            return
    except PyconsulError:
        pass  # The refusal may be due to stale state. If it is not, the fallback reports it again.
    fall_back()


class OptimisticAnswer(Deferred):
    """The deferred response to a write that a follower authorizes without first catching up with the leader.

    It runs the endpoint's guard and handler through ``write_optimistically``. If that attempt is refused, ``fallback``
    catches up with the leader and runs both again.
    """

    __slots__ = ("_call", "_fallback", "_handler")

    def __init__(self, call: Call, handler: Callable[[Call], Answer], fallback: Callable[[], Deferred]) -> None:
        Deferred.__init__(self)
        self._call, self._handler, self._fallback = call, handler, fallback
        precondition = call.api.consensus.precondition(call.effective_token)
        write_optimistically(precondition, self._authorize, self._submit, self.resolve, self._fall_back)

    def _authorize(self) -> ResolvedToken:
        call = self._call
        call.access_rules.authorize(call)
        return call.access

    def _submit(self, precondition: Precondition, done: Callable[[Response | NotAppliedError], None]) -> None:
        self._call.precondition = precondition
        answer = self._handler(self._call)
        if isinstance(answer, Response):
            # The handler has started no write, so the leader cannot confirm a response that may rest on stale state.
            raise NotAppliedError
        self._followed = answer
        answer.then(lambda response: done(NotAppliedError() if response.error is NotAppliedError else response))

    def _fall_back(self) -> None:
        self._call.precondition = None
        self.follow(self._fallback())

    @property
    def is_unstarted(self) -> bool:
        return self._followed is not None and self._followed.is_unstarted
