"""Forms of a jwt auth method's ``Config``, and what Consul makes of them."""

from typing import Any

USUAL = {"BoundAudiences": ["consul"], "ClaimMappings": {"team": "the-team"}}
SELECTOR = 'value["the-team"] == "red" or value["the-team"] == "7"'
_EXPIRED = {"iat": 900, "exp": 1000}

LOGINS: list[tuple[dict[str, Any], dict[str, Any], int]] = [
    ({}, {}, 200),
    ({"BoundAudiences": "consul"}, {}, 200),
    ({"BoundAudiences": "consul,other"}, {}, 403),
    ({"BoundAudiences": ""}, {}, 403),
    ({"BoundAudiences": 12345}, {"aud": "12345"}, 200),
    ({"BoundAudiences": [1.5, True]}, {"aud": "1.5"}, 200),
    ({"BoundAudiences": [1.5, True]}, {"aud": "1"}, 200),
    ({"BoundAudiences": {}}, {"aud": []}, 200),
    ({"BoundIssuer": 100.0}, {"iss": "100"}, 200),
    ({"BoundIssuer": 100}, {}, 403),
    ({"BoundIssuer": None, "JWTSupportedAlgs": "RS256"}, {}, 200),
    ({"ClaimMappings": [{"team": "the-team"}, {"iss": 1}], "ListClaimMappings": []}, {}, 200),
    ({"ClaimMappings": {"/groups/1": "the-team"}}, {"groups": ["blue", "red"]}, 200),
    ({"ClaimMappings": {"/groups/2": "the-team"}}, {"groups": ["blue", "red"]}, 403),
    ({}, {"team": 7.0}, 200),
    ({"ClockSkewLeeway": "9000000000000000000", "NotBeforeLeeway": "", "ExpirationLeeway": False}, _EXPIRED, 200),
    ({"ClockSkewLeeway": "0x10"}, _EXPIRED, 403),
]
"""What is given beside USUAL, the claims, and the status of a login whose rule has SELECTOR."""

NOT_DECODED: list[dict[str, Any]] = [
    {"BoundIssuer": ["ci"]},
    {"BoundAudiences": {"a": "b"}},
    {"BoundAudiences": [["a"]]},
    {"ClaimMappings": "team"},
    {"ClaimMappings": ["team"]},
    {"ClockSkewLeeway": "soon"},
    {"ClockSkewLeeway": [1]},
]
