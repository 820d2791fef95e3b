"""Policies as people write them, with the mistakes that Consul lets pass, and questions that tell what they mean.

    python -m compat.real_consul.policies http://127.0.0.2:8500 http://127.0.0.3:8500 tests/unit/acl/data

records what Consul says of them: the policies and tokens as a snapshot, and each token's answers. Both are single
servers with the management token of variations.py, the first with ``default_policy = "deny"``, the second with
``"allow"``. They are used by nobody else: in the end the first is as it was before, the second has the snapshot.
"""

import json
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

from compat.replay.conform_run import connection_to
from tests.kit.processes import MANAGEMENT

NAMED = ("agent", "event", "key", "node", "query", "service", "session")
UNNAMED = ("acl", "keyring", "mesh", "operator", "peering")
LEVELS = ("read", "write", "deny")
NAMES = ("", "a", "a/", "a/b", "ab", "web", "web-api", "Web", "policy", "intentions", "*", "é")
ASKED_AT_ONCE = 64

QUESTIONS = [
    *((kind, "", level) for kind in UNNAMED for level in ("read", "WRITE")),
    *(
        (kind, name, level)
        for kind in (*NAMED, "intention")
        for name in (*NAMES, "web-x", "zz")
        for level in (("read", "write", "list", "write-prefix") if kind == "key" else ("read", "write"))
    ),
]
"""Resource, name and level."""

WRITTEN = (
    'acl = "Write"',
    'acl = "WRITE"\noperator = "Read"\nkeyring = "wRite"\nmesh = "Write"\npeering = "READ"',
    'acl = "write"\nACL = "read"',
    'ACL = "read"\nacl = "write"',
    'operator = "Deny"\nmesh = "read"',
    'operator = "write"\nmesh = ""',
    'peering = "deny"\noperator = "write"',
    'acl = "read"\nacl = "write"',
    'node { policy = "read" }',
    'service_prefix { policy = "write" }',
    'service { policy = "write" "web" { policy = "read" } }',
    'service "web" { policy = "Write" }',
    'service "web" { policy = "write" intentions = "Write" }',
    'service "web" { policy = "deny" intentions = "write" }',
    'service "web" { policy = "read" intentions = "" }',
    'service "web" { policy = "read" } service "web" { policy = "write" intentions = "deny" }',
    'service "web" { policy = "deny" } service "web" { policy = "write" intentions = "write" }',
    'service "web" { policy = "read" } service "web" { policy = "read" intentions = "Write" }',
    'service_prefix "" { policy = "read" intentions = "read" } service "Web" { policy = "deny" }',
    'service_prefix "" { policy = "write" intentions = "write" }',
    'key "a" { policy = "Write" } key "a" { policy = "read" }',
    'key "a" { policy = "Deny" } key "a" { policy = "write" }',
    'key "a" { policy = "Read" } key "a" { policy = "WRITE" }',
    'key_prefix "a" { policy = "write" } key "a/b" { policy = "read" }',
    'key_prefix "a/" { policy = "list" } key_prefix "a/b" { policy = "LIST" }',
    'key_prefix "" { policy = "write" }\nkey_prefx "a/" { policy = "deny" }',
    'key a { policy = "write", }',
    'key = { "a" = { policy = "write" } "ab" = { policy = "read" } }',
    'KEY_PREFIX "a" { POLICY = "write" }',
    'key "\\141" { policy = "\\x72ead" }',
    'key "\\u00e9" { policy = "read" }',
    'key "a" { policy = "read" sentinel { code = "main = rule { true }" enforcementlevel = "soft-mandatory" } }',
    'key "a" { policy = "read" policy = "write" }',
    'namespace "default" { key "a" { policy = "write" } }',
    'partition "default" { node_prefix "" { policy = "write" } }',
    'event "" { policy = "write" } event_prefix "a" { policy = "read" }',
    'query_prefix "" { policy = "read" } query "*" { policy = "write" }',
    'session_prefix "web" { policy = "write" } session "web-api" { policy = "deny" }',
    'agent "é" { policy = "write" }\r\nnode "web" { policy = "read" }\r\n',
    '# only a comment',
    ' \n\t',
    'zebra = "write"\nlist = [1, 2]',
    'node {}',
    '{"acl": "Write", "operator": "read"}',
    '{"operator": null, "keyring": ""}',
    '{"key": {"a": {"policy": "write"},}, "node": {"web": {"policy": "read"}},}',
    '{"key": {"a": {"policy": "write"}} "node": {"web": {"policy": "read"}}}',
    '{"key": {"a": {"policy": "write"}}',
    '{"service": [{"web": {"policy": "read"}}, {"web-api": [{"policy": "write", "intentions": "read"}]}]}',
    '{"service": {"policy": "write"}}',
    '{"key": {"a": {"policy": "read"}, "a": {"policy": "deny"}}}',
    '{"key_prefix": {"a": {"policy": "write"}}, "KEY_PREFIX": {"a/": {"policy": "read"}}}',
    '{"key": {"\\u0061": {"policy": "write"}}}',
    '{"key": {}, "node": []}',
    '{} key "a" { policy = "write" }',
)  # fmt: skip
"""Texts with something that is easily taken for something else."""


def some(random: Random) -> str:
    """The text of a policy, now and then with a mistake."""
    return _json(random) if random.random() < 0.25 else _hcl(random)


def _word(random: Random, word: str) -> str:
    return random.choice([word] * 15 + [word.upper(), word.title(), word + "x"])


def _level(random: Random, kind: str = "") -> str:
    level = random.choice([*LEVELS, "list"] if kind == "key" else LEVELS)
    return random.choice([level] * 8 + [level.title(), level.upper()])


def _body(random: Random, kind: str) -> dict[str, str]:
    body = {_word(random, "policy"): _level(random, kind)}
    if kind == "service" and random.random() < 0.5:
        body[_word(random, "intentions")] = _level(random)
    return body


def _hcl(random: Random) -> str:
    lines = []
    for _ in range(random.randint(1, 5)):
        if random.random() < 0.3:
            lines.append(f"{_word(random, random.choice(UNNAMED))} = {json.dumps(_level(random))}")
            continue
        kind = random.choice(NAMED)
        resource = _word(random, kind + random.choice(["", "_prefix"]))
        name = random.choice([json.dumps(random.choice(NAMES), ensure_ascii=False)] * 12 + [""])
        body = " ".join(f"{word} = {json.dumps(level)}" for word, level in _body(random, kind).items())
        lines.append(f"{resource} {name} {{ {body} }}")
    return "\n".join(lines)


def _json(random: Random) -> str:
    document: dict[str, Any] = {}
    for _ in range(random.randint(1, 3)):
        if random.random() < 0.3:
            document[_word(random, random.choice(UNNAMED))] = _level(random)
            continue
        kind = random.choice(NAMED)
        rules: Any = {random.choice(NAMES): _body(random, kind) for _ in range(random.randint(1, 2))}
        document[_word(random, kind + random.choice(["", "_prefix"]))] = random.choice([rules, [rules]])
    return json.dumps(document, ensure_ascii=False, indent=random.choice([None, 2]))


class PolicyClient:
    """Asks an agent, with the management token unless another one is given."""

    def __init__(self, url: str, questions: Sequence[tuple[str, str, str]] = QUESTIONS) -> None:
        self._questions = questions
        self._connection = connection_to(url, 60)
        self.close = self._connection.close

    def ask(self, method: str, path: str, body: Any = None, token: str = MANAGEMENT) -> tuple[int, bytes]:
        data = body if isinstance(body, bytes | None) else json.dumps(body).encode()
        self._connection.request(method, path, data, {"X-Consul-Token": token})
        answer = self._connection.getresponse()
        return answer.status, answer.read()

    def ok(self, method: str, path: str, body: Any = None, token: str = MANAGEMENT) -> bytes:
        status, answer = self.ask(method, path, body, token)
        assert status == 200, f"{method} {path}: {status} {answer!r}"
        return answer

    def policy(self, name: str, text: str) -> str:
        """Empty if it is accepted, else the error."""
        status, answer = self.ask("PUT", "/v1/acl/policy", {"Name": name, "Rules": text})
        return "" if status == 200 else answer.decode()

    def token(self, *policies: str, **more: Any) -> str:
        """A new secret."""
        given = {"Policies": [{"Name": name} for name in policies], **more}
        return str(json.loads(self.ok("PUT", "/v1/acl/token", given))["SecretID"])

    def answers(self, token: str) -> str:
        """A number in hexadecimal: a 1 for each question that is answered with yes, else a 0."""
        found = "1"
        for at in range(0, len(self._questions), ASKED_AT_ONCE):
            asked = [
                {"Resource": kind, "Segment": name, "Access": level}
                for kind, name, level in self._questions[at : at + ASKED_AT_ONCE]
            ]
            told = json.loads(self.ok("POST", "/v1/internal/acl/authorize", asked, token))
            found += "".join(str(int(each["Allow"])) for each in told)
        return f"{int(found, 2):x}"


def tokens(server: PolicyClient, texts: Iterator[str], refused: dict[str, str]) -> Iterator[str]:
    """Makes the policies, and tokens with one or several of them. No policy belongs to two tokens: in Consul, the right
    to a service that one token has through several policies can spread to others."""
    accepted: list[str] = []
    for number, text in enumerate(texts):
        name = f"p{number}"
        if error := server.policy(name, text):
            refused[text] = error
            continue
        accepted.append(name)
        yield server.token(name)
    for at in range(0, len(accepted), 3):
        copies = [f"{name}-again" for name in accepted[at : at + 3]]
        for name, copy in zip(accepted[at : at + 3], copies, strict=True):
            rules = json.loads(server.ok("GET", f"/v1/acl/policy/name/{name}"))["Rules"]
            assert not server.policy(copy, rules + "\n")
        server.ok("PUT", "/v1/acl/role", {"Name": f"r{at}", "Policies": [{"Name": copies[0]}]})
        yield server.token(*copies[1:], Roles=[{"Name": f"r{at}"}])
    for datacenters in ([], ["dc1"], ["dc2"]):
        yield server.token(ServiceIdentities=[{"ServiceName": "web", "Datacenters": datacenters}])
        name, rules = f"only-in-{'-'.join(datacenters)}", 'key_prefix "" { policy = "write" }'
        server.ok("PUT", "/v1/acl/policy", {"Name": name, "Rules": rules, "Datacenters": datacenters})
        yield server.token(name)
    yield server.token(NodeIdentities=[{"NodeName": "web", "Datacenter": "dc1"}])


def record(deny: PolicyClient, allow: PolicyClient, folder: Path) -> None:
    random = Random(1161)
    refused: dict[str, str] = {}
    before = deny.ok("GET", "/v1/snapshot")
    secrets = list(tokens(deny, iter([*WRITTEN, *(some(random) for _ in range(60))]), refused))
    snapshot = deny.ok("GET", "/v1/snapshot")
    allow.ok("PUT", "/v1/snapshot", snapshot)
    answers = {secret: [deny.answers(secret), allow.answers(secret)] for secret in secrets}
    deny.ok("PUT", "/v1/snapshot", before)
    (folder / "policies.snap").write_bytes(snapshot)
    questions = [f"{kind}:{level} {name}" for kind, name, level in QUESTIONS]
    told = {"questions": questions, "refused": refused, "answers": answers}
    (folder / "policies.json").write_text(json.dumps(told, ensure_ascii=False, indent=1) + "\n")


if __name__ == "__main__":
    with closing(PolicyClient(sys.argv[1])) as deny, closing(PolicyClient(sys.argv[2])) as allow:
        record(deny, allow, Path(sys.argv[3]))
