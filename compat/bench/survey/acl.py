"""The survey's rows for ACL tokens and policies."""

import json
from functools import partial

from compat.bench.survey.subject import Action, Done, Row, Subject, after

FEW_RULES, MANY_RULES = 10, 1000


class AccessControl(Subject):
    """2,000 tokens, and policies of 10 and of 1,000 rules."""

    name = "acl"
    has_acls = True
    _unused: list[str]

    def fill(self) -> None:
        self.create_policy(FEW_RULES, "small")
        self.create_policy(self.scaled(MANY_RULES), "large")
        self.create_tokens(self.scaled(2000))

    def rows(self) -> list[Row]:
        tokens, large_policy = self.create_tokens, partial(self.create_policy, self.scaled(MANY_RULES))
        return [
            self.reading("a change, list of tokens", "/v1/acl/tokens", self.create_token, 5),
            self.command("acl token list"),
            Row("create a token", partial(tokens, 96), 2),
            Row("create a policy of 10 rules", partial(self.create_policy, FEW_RULES), 30),
            Row("create a policy of 1,000 rules", large_policy, 3),
            self.first_use("a token", partial(tokens, 48)),
            self.first_use("a token with a service identity", partial(tokens, 48, has_identity=True)),
            self.first_use("a token with 1,000 rules and a service identity", partial(tokens, 16, "large", True)),
            self.first_use("a policy of 1,000 rules", lambda: tokens(1, large_policy()), turns=6),
        ]

    def first_use(self, title: str, create_tokens: Action, turns: int = 4) -> Row:
        return Row(f"first use of {title}", self.use_tokens, 1, turns, after(create_tokens))

    def create_policy(self, rules: int, name: str = "") -> str:
        """Returns the name. No two policies have the same rules."""
        name = name or f"p{self.next_number()}"
        kinds = ("key_prefix", "service")
        texts = [f'{kinds[number % 2]} "{name}-{number}" {{\n  policy = "write"\n}}\n' for number in range(rules)]
        self.put("/v1/acl/policy", {"Name": name, "Rules": "".join(texts) + 'key "ready" { policy = "read" }'})
        return name

    def _token_request(self, policy: str, has_identity: bool) -> tuple[str, object]:
        identities = [{"ServiceName": f"s{self.next_number()}"}] if has_identity else []
        return "/v1/acl/token", {"Policies": [{"Name": policy}], "ServiceIdentities": identities}

    def create_token(self) -> None:
        self.put(*self._token_request("small", has_identity=False))

    def create_tokens(self, count: int, policy: str = "small", has_identity: bool = False) -> Done:
        responses = self.put_all(self._token_request(policy, has_identity) for _ in range(count))
        self._unused = [json.loads(response)["SecretID"] for response in responses]
        return Done(count)

    def use_tokens(self) -> Done:
        """Reads a key with each of the tokens that were created last."""
        for secret in self._unused:
            self.connection.call("GET", "/v1/kv/ready", token=secret)
        return Done(len(self._unused))
