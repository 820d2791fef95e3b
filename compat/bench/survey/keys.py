"""The survey's rows for the KV store."""

import os
from functools import partial

from compat.bench.survey.subject import TXN_OPERATIONS_MAX, VALUE, Row, Subject, after

FOLDERS = 200
LARGE_VALUE = os.urandom(400_000)
ALL = "/v1/kv/app/"


class Keys(Subject):
    """20,000 keys of 100 bytes in 200 folders, with ACLs that hide one folder."""

    name = "kv"
    has_acls = True

    def fill(self) -> None:
        self.write_keys(f"app/d{number % FOLDERS}/k{number}" for number in range(self.scaled(20_000)))
        self.create_reader('key_prefix "" { policy = "write" } key_prefix "app/d7/" { policy = "deny" }')
        self.put_large()

    def rows(self) -> list[Row]:
        numbers, change = range(10, 10 + TXN_OPERATIONS_MAX), self.change_key
        sets = [{"Verb": "set", "Key": f"txn/{number}", "Value": VALUE} for number in numbers]
        gets = [{"Verb": "get", "Key": f"app/d{number}/k{number}"} for number in numbers]
        return [
            self.reading("a change, ?recurse", f"{ALL}?recurse", change, 5),
            self.reading("a change, ?keys", f"{ALL}?keys", change, 5),
            self.reading("a change, ?keys&separator", f"{ALL}?keys&separator=/", change),
            self.watching("a change wakes 5 ?recurse", f"{ALL}?recurse", change, 5, times=3),
            self.watching("a change wakes 20 ?recurse of a folder", f"{ALL}d1/?recurse", change, 20),
            Row("PUT of 400 kB", self.put_large, 20),
            self.reading("GET of 400 kB", "/v1/kv/large", times=30),
            self.reading("GET of 400 kB ?raw", "/v1/kv/large?raw", times=30),
            self.transaction("64 sets", sets, 30),
            self.transaction("64 gets", gets, 30),
            self.transaction("a get-tree of 11 folders", [{"Verb": "get-tree", "Key": "app/d10"}], 10),
            Row("delete a tree of 5,000 keys", self.delete_tree, 1, setting=after(self.write_tree), warms_up=False),
            self.command("kv get ready", times=2),
            self.command("kv get -keys -separator= app/"),
            self.command("kv get -recurse -detailed app/"),
            self.command("members", times=2),
            Row("GET on a new connection", lambda: self.agent.call("GET", "/v1/kv/ready"), 200),
        ]

    def transaction(self, title: str, operations: list[dict[str, str]], times: int) -> Row:
        body = [{"KV": each} for each in operations]
        return Row(f"transaction of {title}", partial(self.transact_as_reader, body), times)

    def transact_as_reader(self, body: object) -> None:
        self.connection.call("PUT", "/v1/txn", body, self.reader)

    def change_key(self) -> None:
        number = self.next_number()
        self.put(f"{ALL}d1/new{number % 5}", number)

    def put_large(self) -> None:
        self.put("/v1/kv/large", LARGE_VALUE + b"%d" % self.next_number())

    def write_tree(self) -> None:
        self.write_keys(f"old/{number}" for number in range(self.scaled(5000)))

    def delete_tree(self) -> None:
        self.connection.call("DELETE", "/v1/kv/old/?recurse")
