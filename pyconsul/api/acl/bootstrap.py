"""Serves ``/v1/acl/bootstrap`` and ``/v1/acl/replication``. See docs/reference/http/acl.md."""

from pyconsul.acl.builtin import MANAGEMENT_ID
from pyconsul.api.acl.as_json import serialize_token
from pyconsul.api.acl.shared import ACLS_ARE_OFF, AclStatus, AclWrite, server_error
from pyconsul.api.bodies import Body
from pyconsul.api.call import Call
from pyconsul.api.endpoint import Route
from pyconsul.api.schemas import ANY_OBJECT
from pyconsul.codec.duration import SECOND
from pyconsul.codec.fields import TEXT, Field, Reader
from pyconsul.codec.times import format_time
from pyconsul.errors import ApplyError, CallerError
from pyconsul.model.acl import Token
from pyconsul.model.replication import ReplicationStatus
from pyconsul.net.http.response import Response, json_response
from pyconsul.state.own_data import keeps_own_data, not_in_force
from pyconsul.system.clock import random_uuid

_NEVER_NS = -62135596800 * SECOND
_NOTHING = ReplicationStatus("", "", 0, 0, 0, 0, 0, "")
_SECRET = (Field("BootstrapSecret", "secret", TEXT),)


async def bootstrap(call: Call) -> Response:
    """Creates the initial management token. Only the first caller gets one."""
    if call.api.primary:
        raise CallerError(f"{ACLS_ARE_OFF} here: bootstrap the primary datacenter, {call.api.primary}", 401)
    config, store = call.api.config, call.api.consensus.store
    # This datacenter may never have been bootstrapped only because it relied on the primary datacenter's tokens.
    if keeps_own_data(config, store) and not store.acl.bootstrap_index:
        raise CallerError(f"Permission denied: {not_in_force(config)}", 403)
    secret = call.fields.get("secret") or random_uuid()
    if len(secret) != 36:
        raise server_error("uuid string is wrong length")
    token = Token(
        random_uuid(),
        secret,
        "Bootstrap Token (Global Management)",
        policies=[MANAGEMENT_ID],
        created_ns=int(call.api.clock.wall() * SECOND),
    )
    try:
        made = await call.api.backend.operators.bootstrap_access(token)
    except ApplyError as error:
        raise CallerError(f"Permission denied: {error}", 403) from error
    return json_response({"ID": made.secret, **serialize_token(call.api.consensus.store.acl, made)})


async def replication(call: Call) -> Response:
    """Reports the status of ACL replication. In the primary datacenter, replication is reported as disabled."""
    found = await call.api.backend.operators.replication_status()
    status = found or _NOTHING
    return json_response(
        {
            "Enabled": found is not None,
            "Running": found is not None,
            "SourceDatacenter": status.source,
            "ReplicationType": status.kind,
            "ReplicatedIndex": status.policies,
            "ReplicatedRoleIndex": status.roles,
            "ReplicatedTokenIndex": status.tokens,
            "LastSuccess": _to_seconds(status.succeeded_ns),
            "LastError": _to_seconds(status.failed_ns),
            "LastErrorMessage": status.error,
        }
    )


def _to_seconds(since_1970_ns: int) -> str:
    return format_time(round(since_1970_ns / SECOND) * SECOND or _NEVER_NS)


ROUTES = (
    Route(
        "/v1/acl/bootstrap",
        PUT=AclWrite(
            bootstrap,
            "Makes the first token, which may do everything",
            "",
            "",
            ANY_OBJECT,
            Body(Reader(_SECRET), error_prefix="Request decoding failed: ", optional=True),
        ),
    ),
    Route(
        "/v1/acl/replication",
        GET=AclStatus(replication, "Whether access control is copied from another datacenter", "", "", ANY_OBJECT),
    ),
)
