"""A secondary datacenter that still runs Consul follows the primary after that has moved to our servers."""

import pytest

from tests.kit.processes import MANAGEMENT, call_api, new_token, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400), pytest.mark.access_control]  # Consul may have to be built

SETTINGS = f"""-hcl=primary_datacenter = "dc1" performance {{ leave_drain_time = "1s" }}
acl {{
  default_policy = "deny" enable_token_replication = true
  tokens {{ agent = "{MANAGEMENT}" replication = "{MANAGEMENT}" }}
}}"""


def revoke_after_moving_the_primary(start, real):
    old = start(SETTINGS, real=real)
    secret = new_token(old, "app", 'key_prefix "" { policy = "write" }')
    secondary = start(SETTINGS, "-datacenter=dc2", f"-retry-join-wan={old.address}", real=real)
    for kind in ("tokens", "policies"):
        path = f"/v1/acl/{kind}"
        count = len(call_api(old, "GET", path))
        wait_for(f"the {kind} are replicated", lambda: len(call_api(secondary, "GET", path)) == count)  # noqa: B023
    wait_for("the token writes", lambda: secondary.request("PUT", "/v1/kv/a", token=secret).status == 200)

    new = start(SETTINGS)
    call_api(new, "PUT", "/v1/snapshot", old.request("GET", "/v1/snapshot").body)
    call_api(old, "PUT", "/v1/agent/leave")
    new.restart()  # A new leader looks at the built-in policies.
    wait_for("the new primary joins", lambda: call_api(new, "PUT", f"/v1/agent/join/{secondary.address}?wan=1") is None)

    policy = wait_for("the primary has a leader", lambda: call_api(new, "GET", "/v1/acl/policy/name/app"))
    call_api(
        new, "PUT", f"/v1/acl/policy/{policy['ID']}", {"Name": "app", "Rules": 'key_prefix "" { policy = "read" }'}
    )
    wait_for("the secondary refuses", lambda: secondary.request("PUT", "/v1/kv/a", token=secret).status == 403, 180)
    assert secondary.request("GET", "/v1/kv/a", token=secret).status == 200


def test_permission_that_the_moved_primary_revokes_ends_in_a_secondary_of_consul(start):
    revoke_after_moving_the_primary(start, True)


def test_permission_that_the_moved_primary_revokes_ends_in_a_secondary_of_an_old_consul(start, old_consul):
    revoke_after_moving_the_primary(start, old_consul)
