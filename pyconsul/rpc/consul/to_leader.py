"""Handles the calls of Consul's RPC while this server is unhealthy.

A call is either forwarded to the leader, or refused so that the caller tries another server. Consul's client agents
switch servers after any error. After "No cluster leader" they also retry the call at the new server, so their own
clients see no error.
"""

import asyncio
from typing import Any

from pyconsul.api.optimistic import OptimisticAnswer
from pyconsul.errors import DecodeError, RpcError
from pyconsul.net.dial import Dialer
from pyconsul.net.http.response import Deferred
from pyconsul.rpc.consul.config_entries import argument_of
from pyconsul.rpc.consul.dispatch import OnReply, Reply, RpcDispatcher
from pyconsul.rpc.consul.handlers import declaration_of
from pyconsul.rpc.forwarding.to_leader import LeaderForwarder
from pyconsul.rpc.wire.calls import EMPTY_RESULT, RpcCall, encode_reply
from pyconsul.rpc.wire.client import ConsulRpcClient
from pyconsul.rpc.wire.router import with_less_query_time
from pyconsul.server.backend import ReadMode
from pyconsul.server.role_log import OLD_LEADER_SECONDS
from pyconsul.system.time_slices import TimeSlices


def _is_read(call: RpcCall) -> bool:
    return isinstance(call.argument, dict) and "MinQueryIndex" in call.argument


def _is_blocking(call: RpcCall) -> bool:
    return _is_read(call) and bool(call.argument["MinQueryIndex"])


class SickServerRouter:
    """A ``CallHandler`` that passes calls to ``dispatcher`` as long as this server can serve them."""

    def __init__(self, dispatcher: RpcDispatcher, forwarder: LeaderForwarder, dialer: Dialer, datacenter: str) -> None:
        self.forwarder = forwarder
        self._dispatcher = dispatcher
        self._dialer = dialer
        self._datacenter = datacenter
        self._leader: ConsulRpcClient | None = None
        forwarder.health.watch(self._drop_former_leader)  # The forwarder has begun to watch first, so it is up to date.

    def begin(self, call: RpcCall, time_slices: TimeSlices, done: OnReply) -> Deferred | None:
        if (self.forwarder.health.reads is not None or self.forwarder.is_shedding) and self.is_misplaced(call):
            return self.send_away(call, time_slices, done)
        waiting = _WaitingCall(self, call, time_slices, done)
        return waiting.track(self._dispatcher.begin(call, time_slices, waiting.reply))

    def is_misplaced(self, call: RpcCall) -> bool:
        """Returns whether this server is too unhealthy to serve the call, and must forward or refuse it."""
        declared = declaration_of(call.method)
        if not declared.forwarding.needs_leader:
            return False
        try:
            argument = argument_of(call.argument)
            if argument.text("Datacenter") not in ("", self._datacenter):
                return False
            is_stale = argument.flag("AllowStale")
        except DecodeError, RecursionError:  # A malformed call is left for the dispatcher to reject.
            return False
        if self.forwarder.is_shedding:
            return not declared.forwarding.for_operators
        if is_stale:
            return self.forwarder.forwards(ReadMode.STALE) and not declared.forwarding.for_operators
        refusable = _is_blocking(call) or not declared.primary_may_serve
        return self.forwarder.is_active or (self.forwarder.health.is_cut_off and refusable)

    def send_away(self, call: RpcCall, time_slices: TimeSlices, done: OnReply) -> Deferred | None:
        forwarder = self.forwarder
        if forwarder.is_shedding or not forwarder.is_active:
            self._refuse(call, done)
            return None
        if self._leader is None:
            self._leader = ConsulRpcClient(forwarder.leader_address, self._dialer, self._dialer.server_name)
        leader = self._leader

        def on_reply(result: Any) -> None:
            if isinstance(result, RpcError) and (_is_read(call) or not result.sent):
                self._refuse(call, done)
            elif (relaying := self._dispatcher.relay(call, result, time_slices, done)) is not None:
                pending.hand_over(relaying)

        forwarder.rpc.sent.total += 1
        number = leader.call(call.method, call.argument, on_reply)
        pending = Deferred(lambda: leader.forget(number))
        return pending

    def stop(self) -> None:
        if self._leader is not None:
            self._leader.close()

    def _refuse(self, call: RpcCall, done: OnReply) -> None:
        done(encode_reply(call, EMPTY_RESULT, str(self.forwarder.health.error())))

    def _drop_former_leader(self) -> None:
        if (former := self._leader) is not None and former.address != self.forwarder.leader_address:
            self._leader = None
            asyncio.get_running_loop().call_later(OLD_LEADER_SECONDS, former.close, "the leader has changed")


class _WaitingCall(Deferred):
    """A pending call that is served locally, but can be forwarded or refused if the server becomes unhealthy.

    That is possible for a read, and for a write that still waits for its ACL token to be resolved.
    """

    __slots__ = ("_began", "_call", "_on_reply", "_router", "_time_slices")

    def __init__(self, router: SickServerRouter, call: RpcCall, time_slices: TimeSlices, done: OnReply) -> None:
        Deferred.__init__(self)
        self._router, self._call, self._time_slices = router, call, time_slices
        self._on_reply: OnReply | None = done
        self._began = 0.0

    def track(self, serving: Deferred | None) -> Deferred | None:
        if serving is None or self._on_reply is None:
            return serving
        if not (_is_read(self._call) or type(serving) is OptimisticAnswer or serving.is_unstarted):
            return serving
        forwarder = self._router.forwarder
        self._followed, self._began = serving, forwarder.rpc.clock.monotonic()
        forwarder.waiting[self] = None
        return self

    def reply(self, data: Reply) -> None:
        self._router.forwarder.waiting.pop(self, None)
        done, self._on_reply, self._followed = self._on_reply, None, None
        if done is not None:
            done(data)

    def cancel(self) -> None:
        self._router.forwarder.waiting.pop(self, None)
        super().cancel()
        self._followed = None

    def reconsider(self) -> None:
        router, call, serving = self._router, self._call, self._followed
        if self not in router.forwarder.waiting or serving is None:
            return
        if not (_is_read(call) or serving.is_unstarted) or not router.is_misplaced(call):
            return
        del router.forwarder.waiting[self]
        serving.cancel()
        if _is_blocking(call):
            waited = router.forwarder.rpc.clock.monotonic() - self._began
            call = call._replace(argument=with_less_query_time(call.argument, waited))
        self._followed = router.send_away(call, self._time_slices, self.reply)
