"""The client understands the responses in which Consul 1.10 differs from later versions."""

import pytest

from pyconsul.client.acl import AsyncAcl
from pyconsul.client.http.client import Answer
from pyconsul.client.http.errors import StatusError
from pyconsul.client.kv import AsyncKv
from pyconsul.client.requests import PermissionDenied, Requests
from pyconsul.client.threads import run
from tests.unit.client.scripted_responses import Script

NOT_FOUND = Answer(403, {}, b"ACL not found")


def requests(script):
    return Requests(script, "", 10.0, 15.0)


def test_reading_a_former_value_raises_if_the_agent_does_not_know_the_path():
    kv = AsyncKv(requests(Script(Answer(404, {}, b""))))
    for read in (kv.get, kv.list):
        with pytest.raises(StatusError, match="keeps no history"):
            run(read("a", at=5))


def test_reading_a_former_value_finds_nothing_if_the_404_has_an_index():
    kv = AsyncKv(requests(Script(Answer(404, {"x-consul-index": "5"}, b""))))
    assert (run(kv.get("a", at=5)), run(kv.list("a", at=5))) == (None, [])


def test_put_policy_creates_a_policy_whose_name_is_answered_with_403():
    script = Script(NOT_FOUND, Answer(200, {}, b"{}"))
    run(AsyncAcl(requests(script)).put_policy("app", ""))
    assert (script.calls[-1].method, script.calls[-1].path) == ("PUT", "/v1/acl/policy")


@pytest.mark.parametrize("refusal", [NOT_FOUND, Answer(403, {}, b"Permission denied")])
def test_put_policy_raises_permission_denied_for_a_token_that_is_refused(refusal):
    with pytest.raises(PermissionDenied):
        run(AsyncAcl(requests(Script(refusal))).put_policy("app", ""))
