"""Decides whether ACLs may have left keys out of a listing, for the command line and for ``client.settings``.

An agent says that it has filtered a listing only to a caller with a token. A caller without one can still have the
permission, through the agent's default token or the anonymous token. So it sends ``read_question`` to ``AUTHORIZE``.
"""

import json

lazy from pyconsul.client.http.client import Answer

AUTHORIZE = "/v1/internal/acl/authorize"


def has_acls(response: Answer) -> bool:
    return bool(_default_policy(response))


def is_anonymous(token: str) -> bool:
    return token in ("", "anonymous")


def read_question(prefix: str) -> bytes:
    return json.dumps([{"Resource": "key", "Segment": prefix, "Access": "read"}]).encode()


def may_hide_keys(listing: Answer, token: str, answer: Answer | None) -> bool:
    """Whether a listing from an agent with ACLs may lack keys, although it does not say so.

    ``answer`` is the agent's to ``read_question``, or None if that has failed: an older Consul lacks the endpoint, and
    an agent may block it. For a caller without a token, the default ACL policy then decides.
    """
    if answer is None:
        return is_anonymous(token) and _default_policy(listing) != "allow"
    return not any(each.get("Allow") for each in answer.json_objects())


def _default_policy(response: Answer) -> str:
    return response.headers.get("x-consul-default-acl-policy", "")
