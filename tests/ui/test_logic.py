"""The page's own reasoning, run in the browser it is made for: addresses, bytes, JSON, differences, Docker's keys."""

import base64
import itertools
import json
import os
import random
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

from pyconsul.acl.authorizer import Authorizer
from pyconsul.acl.rules import parse_rules, rules_of
from pyconsul.model.acl import Policy
from tests.ui.node_modules import SOURCES, node_modules
from tests.ui.seeding import DOCKER_KEYS, LOCK_FLAGS, NETWORK

pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)")
pytestmark = pytest.mark.slow

MODULES = ("paths", "bytes", "json", "diff", "filter", "format", "kv", "docker", "api", "rules", "causes", "writes")


@pytest.fixture(scope="module")
def logic(browser: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Any]:
    """Calls a function of a module with JSON values: ``logic("paths.keyPath", "dc1", "a/b")``."""
    bundler = node_modules() / ".bin/esbuild"
    folder = tmp_path_factory.mktemp("logic")
    exports = "\n".join(f'export * as {name} from "{SOURCES / "src" / name}";' for name in MODULES)
    (folder / "entry.ts").write_text(exports)
    command = [str(bundler), "entry.ts", "--bundle", "--format=iife", "--global-name=T", "--outfile=out.js"]
    done = subprocess.run(
        command,
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        env={**os.environ, "NODE_PATH": str(SOURCES / "node_modules")},
    )
    assert done.returncode == 0, done.stderr
    page = browser.new_page()
    page.evaluate((folder / "out.js").read_text().replace("var T =", "window.T =", 1))

    def run(function: str, *arguments: Any) -> Any:
        module, name = function.split(".")
        script = """([module, name, list]) => {
            const result = window.T[module][name](...list);
            return result instanceof Uint8Array ? [...result] : result;
        }"""
        return page.evaluate(script, [module, name, list(arguments)])

    run.page = page  # type: ignore[attr-defined]
    yield run
    page.close()


def route(logic: Any, path: str, query: str = "", fragment: str = "") -> tuple[dict[str, Any], str | None]:
    script = "([p, q, h]) => { const f = window.T.paths.findRoute(p, new URLSearchParams(q), h); return f; }"
    found = logic.page.evaluate(script, [path, query, fragment])
    return found["route"], found.get("moved")


@pytest.mark.parametrize(
    "key",
    [
        "a",
        "a/b",
        "create",
        "edit",
        "a/edit",
        "a/create",
        "50% ünï?#",
        "a b+c&d=e",
        "/lead",
        "a//b",
        "end/",
        "../x",
        "a/./b",
        "日本/語",
        "%2F",
        "x/edit/",
        "kv",
        "a\\b",
    ],
)
def test_key_names_round_trip_through_their_ui_url(logic: Any, key: str) -> None:
    path = logic("paths.keyPath", "dc1", key)
    # As a browser would: through the address bar and back.
    script = "(path) => { const u = new URL('http://h/ui/' + path); return [u.pathname.slice(4), u.search]; }"
    pathname, query = logic.page.evaluate(script, path)
    found, moved = route(logic, pathname, query)
    assert (found["page"], found["key"], moved) == ("key", key, None)


@pytest.mark.parametrize("prefix", ["", "a/", "a/b/", "/", "a//", "50% ü?#/", "../", "create/", "edit/"])
def test_folder_names_round_trip_through_their_ui_url(logic: Any, prefix: str) -> None:
    script = "(path) => { const u = new URL('http://h/ui/' + path); return [u.pathname.slice(4), u.search]; }"
    pathname, query = logic.page.evaluate(script, logic("paths.folderPath", "dc1", prefix))
    assert route(logic, pathname, query)[0] == {"page": "folder", "dc": "dc1", "prefix": prefix}
    pathname, query = logic.page.evaluate(script, logic("paths.createPath", "dc1", prefix))
    assert route(logic, pathname, query)[0] == {"page": "create", "dc": "dc1", "prefix": prefix}


@pytest.mark.parametrize(
    ("path", "fragment", "moved"),
    [
        ("", "#/dc1/kv/docker/nodes/", "dc1/kv/docker/nodes/"),
        ("", "#/dc1/kv/some/key", "dc1/kv/some/key/edit"),
        ("", "#/dc1/kv/some/key/edit", "dc1/kv/some/key/edit"),
        ("", "#/dc1/services/web", "dc1/services/web"),
        ("", "#/dc1/settings", "settings"),
        ("", "#/dc1/acls/x", "dc1/acls/tokens"),
        ("_part/dc1/nodes", "", "dc1/nodes"),
        ("dc1/services/web/n1/web-1", "", "dc1/services/web/instances/n1/web-1/health-checks"),
    ],
)
def test_legacy_urls_are_mapped_to_routes(logic: Any, path: str, fragment: str, moved: str) -> None:
    assert route(logic, path, "", fragment)[1] == moved


@pytest.mark.parametrize(
    ("segment", "peer"),
    [
        ("default:default:a%253Ab:default:default:*", None),
        ("default%3Adefault%3Aa%253Ab%3Adefault%3Adefault%3A*", None),
        ("default:a%253Ab:default:*", None),
        ("peer:east:default:a%253Ab:default:default:*", "east"),
    ],
)
def test_intention_urls_of_consuls_ui_are_parsed_into_source_destination_and_peer(
    logic: Any, segment: str, peer: str | None
) -> None:
    for path in (f"dc1/intentions/{segment}", f"dc1/services/web/intentions/{segment}"):
        ends = logic("paths.parseIntentionId", route(logic, path)[0]["id"])
        assert (ends["SourceName"], ends["DestinationName"], ends.get("SourcePeer")) == ("a:b", "*", peer)


def test_create_url_gives_the_same_folder_with_a_single_or_double_slash(logic: Any) -> None:
    assert route(logic, "dc1/kv/folder//create")[0]["prefix"] == "folder/"
    assert route(logic, "dc1/kv/folder/create")[0]["prefix"] == "folder/"


@pytest.mark.parametrize("data", [b"", b"a", b"ab", bytes(range(256)), b"\xff" * 100_000])
def test_bytes_survive_base64(logic: Any, data: bytes) -> None:
    text = base64.b64encode(data).decode()
    assert bytes(logic("bytes.fromBase64", text)) == data
    script = "(text) => window.T.bytes.toBase64(window.T.bytes.fromBase64(text))"
    assert logic.page.evaluate(script, text) == text
    assert logic("kv.valueSize", text) == len(data)


def test_import_parses_an_export_file_like_the_kv_import_command(logic: Any) -> None:
    text = '\ufeff[{"Key": "app//x", "Flags": 18446744073709551615, "value": "aGVs\\nbG8="}, {"key": "a/../b/"}]'
    found = logic.page.evaluate(
        "(text) => window.T.kv.readExport(text).map((e) => ({...e, value: [...e.value]}))", text
    )
    assert found == [
        {"key": "app/x", "flags": "18446744073709551615", "value": list(b"hello")},
        {"key": "b/", "flags": "0", "value": []},
    ]
    plain = "(value) => window.T.kv.readExport(JSON.stringify([{key: 'a', value}])).some(window.T.kv.looksPlain)"
    assert [logic.page.evaluate(plain, value) for value in ("8080", "user1234", "d2Vi", "")] == [
        True,
        True,
        False,
        False,
    ]


@pytest.mark.parametrize(
    ("entry", "text"),
    [
        ({"key": "a", "value": "hello world"}, "The value of a is no base64 text"),
        ({"key": "a", "value": "abc"}, "The value of a is no base64 text"),
        ({"key": "a", "val": "eA=="}, "The value of a is no base64 text"),
        ({"key": "/a", "value": "eA=="}, "does not begin with a slash"),
        ({"key": "a", "value": "eA==", "namespace": "team1"}, "in a namespace"),
    ],
)
def test_import_rejects_entries_with_invalid_base64_a_leading_slash_or_a_namespace(
    logic: Any, entry: dict[str, str], text: str
) -> None:
    refused = "(text) => { try { window.T.kv.readExport(text); return ''; } catch (error) { return error.message; } }"
    assert text in logic.page.evaluate(refused, json.dumps([entry]))


@pytest.mark.parametrize(
    ("data", "text"),
    [(b"caf\xc3\xa9\r\n", "café\r\n"), (b"\xff", None), (b"\0", None), (b"\xef\xbb\xbfx", "\ufeffx"), (b"", "")],
)
def test_binary_values_are_not_taken_for_text(logic: Any, data: bytes, text: str | None) -> None:
    script = "(b) => window.T.bytes.asText(window.T.bytes.fromBase64(b))"
    assert logic.page.evaluate(script, base64.b64encode(data).decode()) == text


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"])
def test_utf8_and_utf16_files_are_decoded_with_or_without_a_bom(logic: Any, encoding: str) -> None:
    script = "(b) => window.T.bytes.textOf(window.T.bytes.fromBase64(b))"
    data = '[{"key": "büro"}]'.encode(encoding)
    assert logic.page.evaluate(script, base64.b64encode(data).decode()) == '[{"key": "büro"}]'


def test_latin1_file_is_rejected_with_the_line_and_column_of_the_invalid_byte(logic: Any) -> None:
    read = "window.T.bytes.textOf(window.T.bytes.fromBase64(b))"
    script = f"(b) => {{ try {{ return {read}; }} catch (error) {{ return error.message; }} }}"
    data = base64.b64encode('[{\r\n"key": "büro"}]'.encode("latin-1")).decode()
    assert logic.page.evaluate(script, data) == "Line 2, column 10: this is no UTF-8 text. Save the file as UTF-8"


def test_numbers_beyond_doubles_stay_exact(logic: Any) -> None:
    parsed = logic("api.parse", f'[{{"Key":"\\"Flags\\":1","Flags":{LOCK_FLAGS},"ModifyIndex":7}}]')
    assert parsed == [{"Key": '"Flags":1', "Flags": str(LOCK_FLAGS), "ModifyIndex": 7}]


@pytest.mark.parametrize(
    ("text", "line", "column"),
    [
        ("{", 1, 2),
        ('{"a":1,}', 1, 8),
        ("[1,\n2,\n x]", 3, 2),
        ('{"a" 1}', 1, 6),
        ("", 1, 1),
        ("1 2", 1, 3),
        ('["\t"]', 1, 2),
        ("[01]", 1, 3),
        ("{]", 1, 2),
        ("[1}", 1, 3),
    ],
)
def test_invalid_json_is_reported_with_its_position(logic: Any, text: str, line: int, column: int) -> None:
    with pytest.raises(json.JSONDecodeError):
        json.loads(text)
    problem = logic("json.jsonProblem", text)
    assert (problem["line"], problem["column"]) == (line, column)


@pytest.mark.parametrize(
    "text", ['{"b":1,"a":[],"c":{},"d":[1,{"x":"a:b,{c}\\""}],"e":12345678901234567890.50}', "null", "[[],[[]]]"]
)
def test_json_formatting_changes_only_whitespace(logic: Any, text: str) -> None:
    formatted = logic("json.formatJson", text)
    assert json.loads(formatted) == json.loads(text)
    assert formatted == json.dumps(json.loads(text), indent=2) or "12345678901234567890.50" in formatted
    assert logic("json.formatJson", formatted, True) == text
    assert "".join(piece["text"] for piece in logic("json.jsonPieces", formatted)) == formatted


@pytest.mark.parametrize(
    ("left", "right"),
    [
        ("", ""),
        ("a", "b"),
        ("a\nb\nc", "a\nc"),
        ("a\nc", "a\nb\nc"),
        ("x\na\nb", "a\nb\ny"),
        ("1\n2\n3\n4", "4\n3\n2\n1"),
        ("\n\n", "\n"),
    ],
)
def test_both_texts_can_be_rebuilt_from_their_diff(logic: Any, left: str, right: str) -> None:
    lines = logic("diff.diffLines", left, right)
    assert "\n".join(each["text"] for each in lines if each["kind"] != "new") == left
    assert "\n".join(each["text"] for each in lines if each["kind"] != "gone") == right
    assert [each["left"] for each in lines if each["left"]] == list(range(1, left.count("\n") + 2))


def test_a_diff_keeps_a_longest_common_subsequence_of_random_texts(logic: Any) -> None:
    draw = random.Random(1)
    for _ in range(200):
        left, right = (draw.choices("abc", k=draw.randint(1, 12)) for _ in range(2))
        longest = [0] * (len(right) + 1)
        for line in left:
            above, longest = longest, [0]
            for at, other in enumerate(right):
                longest.append(above[at] + 1 if line == other else max(above[at + 1], longest[at]))
        lines = logic("diff.diffLines", "\n".join(left), "\n".join(right))
        assert [each["text"] for each in lines if each["kind"] != "new"] == left
        assert [each["text"] for each in lines if each["kind"] != "gone"] == right
        assert sum(each["kind"] == "same" for each in lines) == longest[-1], (left, right)


def test_search_terms_match_the_text_and_fields_of_a_row(logic: Any) -> None:
    script = """([search, row]) => window.T.filter.matcher(search, ['tag', 'status'])(row)"""
    row = {"text": "web frontend two words", "fields": {"tag": ["v1", "blue"], "status": ["critical"]}}
    for search, hit in (
        ("", True),
        ("WEB", True),
        ("web -front", False),
        ('"two words"', True),
        ('"words two"', False),
        ("tag:v1", True),
        ("tag:green", False),
        ("tag:v", False),
        ("tag:", True),
        ("meta.name:", False),
        ("-tag:green status:crit", True),
        ("http://x", False),
    ):
        assert logic.page.evaluate(script, [search, row]) is hit, search


def test_go_durations_are_formatted_in_readable_units(logic: Any) -> None:
    shown = {"3600s": "1 h", "1m30s": "1 min 30 s", "24h0m0s": "24 h", "15s": "15 s", "1.5s": "1.5s", "": ""}
    assert {text: logic("format.formatDuration", text) for text in shown} == shown


def entries() -> list[dict[str, Any]]:
    found = [{"Key": i["key"], "Value": i["value"], "Flags": str(i["flags"]), "ModifyIndex": 1} for i in DOCKER_KEYS]
    for host in ("80", "81"):
        key = f"docker/nodes/192.168.10.{host}:2375"
        found.append({"Key": key, "Value": "", "Flags": "0", "ModifyIndex": 1, "Session": "s"})
    return found


def test_keys_of_real_docker_engines_decode_into_engines_networks_and_endpoints(logic: Any) -> None:
    docker = logic("docker.decodeDocker", entries(), "docker/")
    assert [engine["host"] for engine in docker["engines"]] == ["192.168.10.80", "192.168.10.81"]
    [network] = docker["networks"]
    assert (network["id"], network["name"], network["driver"]) == (NETWORK, "prod_net", "overlay")
    assert network["subnets"] == [{"subnet": "10.0.0.0/24", "gateway": "10.0.0.1/24", "vni": 256}]
    assert (len(network["endpoints"]), network["problems"]) == (3, [])
    assert docker["pools"] == [{"subnet": "10.0.0.0/24", "total": 256, "used": 6}]
    assert [endpoint["problems"] for endpoint in docker["endpoints"]] == [[], [], []]
    assert (docker["silentHosts"], docker["strays"]) == (["192.168.10.82"], [])


@pytest.mark.parametrize(
    "value",
    [
        b"",
        b"no json",
        b"[]",
        b"null",
        b"7",
        b'{"ipamV4Info":"[{"}',
        b'{"name":{},"ipamV4Info":[{"IPAMData":3}]}',
        b"\xff\xfe",
    ],
)
def test_malformed_docker_values_are_reported_as_problems_instead_of_throwing(logic: Any, value: bytes) -> None:
    text = base64.b64encode(value).decode()
    strange = [{**entry, "Value": text} for entry in entries()]
    docker = logic("docker.decodeDocker", strange, "docker/")
    assert len(docker["networks"]) == 1
    assert docker["networks"][0]["problems"]


def test_large_changes_are_packed_into_transactions(logic: Any) -> None:
    groups = [[{"verb": "cas", "key": f"k{n}"}, {"verb": "delete-cas", "key": f"o{n}"}] for n in range(100)]
    packed = logic("kv.batches", groups)
    assert [len(batch) for batch in packed] == [64, 36]
    assert [group for batch in packed for group in batch] == groups


@pytest.mark.parametrize(
    "rules",
    [
        "",
        "# only a comment",
        'key "a" { policy = "read" }',
        'key_prefix a { policy = "list", }  service "" { Policy = "write" intentions = "deny" } // two on a line',
        'key = { "a" = { policy = "read" } }',
        '/* { */ operator = "read"\nacl = "write"\nnode_prefix "q\\"q" { policy = "deny" }',
        '{"key": {"a": {"policy": "read"}}, "operator": "read"}',
    ],
)
def test_acl_rule_linter_accepts_valid_rules(logic: Any, rules: str) -> None:
    assert logic("rules.mistakesIn", rules) == []


@pytest.mark.parametrize(
    ("rules", "wrong", "why"),
    [
        ('key "a" { policy = "wirte" }', '"wirte"', "wirte is no level here: write deny, read, write or list"),
        ('operator = "list"', '"list"', "list is no level here"),
        ('acl = "Write"', '"Write"', "With capital letters, Write has little or no effect: write write"),
        ("operator = read", "read", 'Put it in quotes: "read"'),
        ("acl = 'read'", "'read'", "Write texts in double quotes"),
        ('acl = "read', '"read', "This text has no closing quote"),
        (
            'keys "a" { policy = "read" }',
            "keys",
            "There is no resource keys, so this has no effect. Did you mean key?",
        ),
        (
            'volume "a" { policy = "read" }',
            "volume",
            "There is no resource volume, so this has no effect. There are key,",
        ),
        ('key { policy = "read" }', "key", "key needs a name"),
        ('key_prefix = "read"', "key_prefix", "key_prefix needs a name and a block"),
        ('key "a" { }', '"a"', "The block lacks its level"),
        ('key "a" { polcy = "read" }', "polcy", "polcy has no meaning here: write policy"),
        ('\nkey "a" { policy = "read"\n', "{", "This block is not closed"),
        ('key "a" { policy = "read" } }', "}", "There is no block to close here"),
        ('key "a" "b" { policy = "read" }', '"b"', "key takes one name only"),
        ('key "a" = { policy = "read" }', "=", "After a name comes a block, without ="),
        ('key "a";', ";", "; has no meaning here"),
        ('{"key": }', "}", "Not valid JSON"),
    ],
)
def test_acl_rule_linter_reports_each_mistake_with_its_position(logic: Any, rules: str, wrong: str, why: str) -> None:
    [mistake] = logic("rules.mistakesIn", rules)
    assert rules[mistake["from"] : mistake["to"]] == wrong
    assert mistake["text"].startswith(why)


OUTPUTS_BY_CAUSE = (
    (
        'Get "http://10.0.0.1:80/health": dial tcp 10.0.0.1:80: connect: connection refused',
        'Get "http://[fd00::a]:31234/health": dial tcp [fd00::a]:31234: connect: connection refused',
        'Get "http://localhost:8080/health": dial tcp 127.0.0.1:8080: connect: connection refused',
    ),
    ("dial tcp 10.0.0.1:80: i/o timeout", "dial tcp db.internal:5432: i/o timeout"),
    ("dial tcp: lookup alpha.example on 10.0.0.2:53: no such host", "dial tcp: lookup b on [::1]:53: no such host"),
    ("HTTP GET http://a:80: 503 Service Unavailable Output: ", "HTTP GET http://b: 503 Service Unavailable Output: "),
    ("HTTP GET http://a:80: 500 Internal Server Error Output: ",),
    ('HTTP GET http://a/v1: 500 Internal Server Error Output: {"error":"no database"}',),
    ('HTTP GET http://a/v1: 500 Internal Server Error Output: {"error":"no cache"}',),
    ("2026-12-26T20:14:08.5Z timed out after 1.5s", "2027-01-02T03:04:05+01:00 timed out after 980ms"),
    ("Sat Dec 26 20:14:08 UTC 2026: late", "Fri Jan  1 00:00:00 UTC 2027: late"),
    ("job 7335e17a-982e-a14a-526b-0fc2daf99bfb died", "job abcdefab-cdef-abcd-efab-cdefabcdefab died"),
    ("alpha: /var is 91% full", "beta: /var is 100% full"),
    ("alpha: /home is 91% full",),
    ("exit status 1",),
    ("exit status 127",),
    ("TTL expired",),
)


def test_check_outputs_differing_only_in_address_port_time_or_name_are_grouped_together(logic: Any) -> None:
    found = [{logic("causes.essence", output, ["alpha", "beta"]) for output in alike} for alike in OUTPUTS_BY_CAUSE]
    assert [each for each in found if len(each) > 1] == []
    assert len(set().union(*found)) == len(OUTPUTS_BY_CAUSE)


def test_the_guard_against_a_lock_out_reads_the_level_of_acls_as_the_servers_do(logic: Any) -> None:
    levels = ["write", "Write", "WRITE", "read", "Read", "deny", "Deny", "", "\\u0077rite"]
    rules = [(name, level) for name in ("acl", "ACL") for level in levels]
    for chosen in [*itertools.product(rules), *itertools.product(rules, repeat=2)]:
        hcl = "\n".join(f'{name} = "{level}"' for name, level in chosen)
        for text in (hcl, "{" + ", ".join(f'"{name}": "{level}"' for name, level in chosen) + "}"):
            enforced = rules_of(Policy("id", "name", "", text, parse_rules(text)))
            alone = Authorizer(enforced, default=False).allows("acl:write")
            with_another = Authorizer([*enforced, *parse_rules('acl = "write"')], default=False).allows("acl:write")
            level = logic("rules.aclLevel", text)
            assert (level == "write", level != "deny") == (alone, with_another), text


def history_of(*writes: tuple[int, str, str, range]) -> list[dict[str, Any]]:
    """The changes of writes, each given as its second, author, way and keys. The oldest write comes first."""
    return [
        {
            "Key": str(key), "Index": index, "First": {"Index": index}, "Time": f"2027-01-01T00:00:{second:02}Z",
            "By": {"Name": author}, "Way": way, "After": {"Size": 1}, "Count": 1,
        }
        for index, (second, author, way, keys) in reversed(list(enumerate(writes, 1)))
        for key in keys
    ]  # fmt: skip


BATCH = (0, "a", "txn", range(64))
JOINED = {
    "two batches": ([BATCH, (1, "a", "txn", range(64, 70))], [[2, 1]]),
    "another author in between": (
        [BATCH, (0, "b", "txn", range(-1, 0)), (1, "a", "txn", range(64, 70))],
        [[3, 1], [2]],
    ),
    "batches with few changes": ([(0, "a", "txn", range(3)), (1, "a", "txn", range(3, 5))], [[2, 1]]),
    "a small write well before": ([(0, "a", "txn", range(-1, 0)), (2, "a", "txn", range(64))], [[2], [1]]),
    "the first key of an import": ([(0, "a", "kv", range(-1, 0)), BATCH], [[2, 1]]),
    "a single write well before": ([(0, "a", "kv", range(-1, 0)), (1, "a", "txn", range(64))], [[2], [1]]),
    "a single write in between": ([BATCH, (0, "a", "kv", range(-1, 0)), (0, "a", "txn", range(64, 70))], [[3, 1], [2]]),
    "a pause": ([BATCH, (11, "a", "txn", range(64, 70))], [[2], [1]]),
    "the same keys again": ([BATCH, BATCH], [[2], [1]]),
    "a single write after": ([BATCH, (0, "a", "kv", range(64, 65))], [[2], [1]]),
    "two deleted folders": ([(0, "a", "kv", range(64)), (0, "a", "kv", range(64, 128))], [[2], [1]]),
}


@pytest.mark.parametrize(("writes", "expected"), JOINED.values(), ids=JOINED)
def test_only_the_batches_of_one_piece_of_work_are_listed_as_one_write(logic: Any, writes: Any, expected: Any) -> None:
    found = logic("writes.writesOf", history_of(*writes))
    assert [(each["indexes"], each["before"]) for each in found] == [(each, each[-1] - 1) for each in expected]
