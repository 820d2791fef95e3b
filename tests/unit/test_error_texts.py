"""Other agents and clients get our errors as text. If one is reworded, they must still recognise it."""

import pytest

from pyconsul import errors, peer_errors
from pyconsul.client.http import error_texts
from pyconsul.server.verification.repair import DIVERGED
from tests.kit.memory import MemoryAgent

UUID = "aaaaaaaa-bbbb-cccc-dddd-eeeeeeeeeeee"
REWORDED = "released agents and clients recognise this error by its text: restore the wording that {} matches"
AGENTS = REWORDED.format("pyconsul/peer_errors.py")
CLIENTS = REWORDED.format("pyconsul/client/http/error_texts.py")


@pytest.mark.parametrize(
    ("error", "kind", "text"),
    [
        (errors.NoLeaderError(), errors.RemoteNoLeaderError, error_texts.NO_LEADER),
        (errors.NoPathError(), errors.NoPathError, error_texts.NO_PATH),
        (errors.PermissionDeniedError(), errors.PermissionDeniedError, error_texts.PERMISSION_DENIED),
        (errors.NoServersError(), errors.CallerError, error_texts.NO_SERVERS),
        (errors.NotLeaderError(), errors.CallerError, error_texts.NOTHING_DONE),
        (DIVERGED, errors.CallerError, error_texts.DIVERGED),
    ],
)
def test_an_error_text_maps_to_the_same_exception_type_after_up_to_two_forwarding_hops(error, kind, text):
    for hops in range(3):
        sent = peer_errors.FORWARDED_PREFIX * hops + str(error)
        assert type(peer_errors.remote_error(sent)) is kind, f"{sent!r}: {AGENTS}"
        assert text.matches(sent.encode()), f"{sent!r}: {CLIENTS}"


@pytest.mark.parametrize(
    ("method", "target", "kind"),
    [
        ("GET", "/v1/query/none/execute", errors.NotFoundError),
        ("GET", f"/v1/connect/intentions/{UUID}", errors.NotFoundError),
        ("GET", f"/v1/kv/a?token={UUID}", errors.AclNotFoundError),
        ("DELETE", f"/v1/acl/binding-rule/{UUID}", errors.AclNotFoundError),
        ("GET", "/v1/kv/a?dc=nowhere", errors.NoPathError),
    ],
)
async def test_the_http_error_response_to_a_forwarded_request_maps_to_its_exception_type(method, target, kind):
    reply = await (await MemoryAgent().with_acls()).forward(method, target)
    assert peer_errors.kind_of_response(reply.status, reply.body) is kind, f"{reply.body!r}: {AGENTS}"


async def test_the_response_for_an_unknown_http_path_is_recognised_as_a_missing_endpoint():
    reply = await MemoryAgent().forward("GET", "/v1/of-a-later-version")
    assert peer_errors.lacks_endpoint(reply.status, reply.body), f"{reply.body!r}: {AGENTS}"
    assert error_texts.NO_ENDPOINT.matches(reply.body), f"{reply.body!r}: {CLIENTS}"


def test_a_remote_datacenters_no_leader_error_is_not_taken_for_a_local_one():
    text = str(errors.NoLeaderError())
    assert peer_errors.lacks_leader(500, text.encode()), f"{text!r}: {AGENTS}"
    assert not peer_errors.lacks_leader(500, peer_errors.with_rpc_prefix(text).encode())
