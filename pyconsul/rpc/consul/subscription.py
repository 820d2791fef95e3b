"""Serves ``subscribe.StateChangeSubscription/Subscribe``: a snapshot of a service's instances, then each change.

The subscribing agent answers queries from the materialized view that it builds from these events. So the server must
end the subscription when the token's permissions change or a snapshot is restored.
"""

from functools import partial

from pyconsul.api.catalog.subjects import HealthSubject
from pyconsul.api.errors import error_response
from pyconsul.api.feed.subscriber import ResetError, SentAwayError, Subscriber
from pyconsul.api.load_meter import RPC, RequestLabel
from pyconsul.api.request_limits import READ
from pyconsul.codec.utf8 import to_text
from pyconsul.errors import RateLimitError
from pyconsul.model.top import SERVICE
from pyconsul.rpc.consul.endpoints import RpcEndpoints, error_of
from pyconsul.rpc.consul.grpc_stream import GrpcStream, send_in_task
from pyconsul.rpc.consul.remote_subscription import remote_events
from pyconsul.rpc.consul.subscription_messages import HEALTH_EVENTS, SERVICE_HEALTH_CONNECT, SUBSCRIBE, decode_request
from pyconsul.rpc.wire.grpc_status import ABORTED, RESOURCE_EXHAUSTED, UNAVAILABLE, UNKNOWN, GrpcStatusError
from pyconsul.server.backend import ReadMode
from pyconsul.system.time_slices import TimeSlices


def subscribe(endpoints: RpcEndpoints, time_slices: TimeSlices, request: bytes, stream: GrpcStream) -> None:
    """Starts a subscription to a service's health, which writes its events to ``stream``. Raises GrpcStatusError."""
    asked, api = decode_request(request), endpoints.api
    label = RequestLabel(RPC, time_slices.address, "", to_text(asked.secret), "subscription", SERVICE, asked.name)
    api.meter.count_request(label, len(request))
    try:
        api.request_limits.admit(READ, SUBSCRIBE.decode())
    except RateLimitError as error:
        api.meter.count_error(label, error.status)
        raise GrpcStatusError(RESOURCE_EXHAUSTED, str(error)) from error
    if not endpoints.is_local(asked.datacenter):
        send_in_task(stream, remote_events(endpoints, time_slices, asked))
        return
    if asked.index and (refusal := api.consensus.health.refusal(ReadMode.STALE)):
        # An agent that sends an index is resuming after a failure. Unlike ABORTED, this status lets it keep its
        # materialized view, which it may need for longer.
        raise GrpcStatusError(UNAVAILABLE, str(refusal))
    subject = HealthSubject(asked.name, asked.topic == SERVICE_HEALTH_CONNECT, bool(asked.peer))
    subscription = endpoints.publisher.subscribe(
        Subscriber(subject, HEALTH_EVENTS, label.secret, asked.index, stream, partial(_end, stream), label=label)
    )
    stream.on_drain, stream.on_close = subscription.drained, subscription.cancel


def _end(stream: GrpcStream, error: Exception) -> None:
    """Ends a subscription's stream with the gRPC status that suits the error.

    A client agent discards its materialized view on ABORTED, and keeps it on any other status. It switches servers in
    either case, but every status except ABORTED fails its blocking queries.
    """
    if isinstance(error, ResetError | SentAwayError):
        stream.end(ABORTED, str(error))
    else:
        stream.end(UNKNOWN, error_of(error_response(error)))
