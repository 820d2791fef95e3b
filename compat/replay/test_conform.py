"""What the judge of recordings lets pass, and what it does not."""

import json
import re
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from compat.replay.conform import main
from compat.replay.conform_match import Matcher, Mismatch, look_up, name_indexes, soften
from compat.replay.conform_run import Response, Run
from compat.replay.replaying import play

ID = "0f1e2d3c-4b5a-6978-8796-a5b4c3d2e1f0"


def matcher(**scenario: Any) -> Matcher:
    return Matcher({"name": "x", "steps": [], **scenario}, ["http://127.0.0.1:1"])


@pytest.mark.parametrize(
    ("want", "got", "scenario"),
    [
        ({"a": 1, "b": [None, True]}, {"a": 1, "b": [None, True]}, {}),
        ("id <uuid> at <time>", f"id {ID} at 2026-01-02T03:04:05.6Z", {}),
        ("<int>", "-12", {}),
        ("<any>", {"whatever": 1}, {}),
        ({"a": 1}, {"a": 2}, {"ignore": ["a"]}),
        ({"a": {"b": 1}}, {"a": {"b": 1, "c": 2}}, {"open": ["a"]}),
        ([1, 2, 3], [3, 1, 2], {"unordered": ["body"]}),
        ({"a": list(range(20))}, {"a": list(range(19, -1, -1))}, {"unordered": ["a"]}),
        ([{"$index": "i2"}, {"$index": "i1"}, {"$index": "i2"}], [90, 7, 90], {}),
    ],
)
def test_the_matcher_accepts_matching_values(want: Any, got: Any, scenario: dict[str, Any]) -> None:
    matcher(**scenario).match(want, got, "body")


@pytest.mark.parametrize(
    ("want", "got", "scenario", "why"),
    [
        ({"a": 1}, [], {}, "body: want an object, got []"),
        ({"a": 1}, {"a": 1, "b": 2}, {}, "body: fields that the reference does not send: ['b']"),
        ({"a": 1}, {}, {}, "body: field 'a' is missing"),
        ({"a": 1, "b": 2}, {"b": 2, "a": 1}, {}, "body: want the order ['a', 'b'], got ['b', 'a']"),
        ({"a": [1]}, {"a": [2]}, {}, "body.a[0]: want 1, got 2"),
        ([1], [1, 1], {}, "body: want 1 items, got 2: [1, 1]"),
        (1, True, {}, "body: want 1, got true"),
        (0, 0.0, {}, "body: want 0, got 0.0"),
        ("<uuid>", ID.upper(), {}, f"body: want '<uuid>', got {ID.upper()}"),
        ("a.c", "abc", {}, "body: want 'a.c', got abc"),
        ([1, 2], [2, 3], {"unordered": ["body"]}, "body: nothing matches 1: [2, 3]"),
        ([{"$index": "i1"}, {"$index": "i2"}], [7, 7], {}, "body[1]: index i2=7 is out of order with i1=7"),
        ([{"$index": "i1"}, {"$index": "i2"}], [7, 6], {}, "body[1]: index i2=6 is out of order with i1=7"),
        ([{"$index": "i1"}, {"$index": "i1"}], [7, 8], {}, "body[1]: index i1 was 7 before and is 8 here"),
        ({"$index": "i1"}, "x", {}, "body: want an index, got x"),
    ],
)
def test_the_matcher_reports_differing_values(want: Any, got: Any, scenario: dict[str, Any], why: str) -> None:
    with pytest.raises(Mismatch) as caught:
        matcher(**scenario).match(want, got, "body")
    assert str(caught.value) == why


def test_unordered_list_match_binds_index_placeholders_from_the_matching_order() -> None:
    want = [{"n": 1, "i": {"$index": "i1"}}, {"n": "<any>", "i": {"$index": "i2"}}]
    judge = matcher(unordered=["body"])
    judge.match(want, [{"n": 2, "i": 9}, {"n": 1, "i": 8}], "body")
    assert judge.indexes == {"i1": 8, "i2": 9}


def test_matcher_expands_variables_and_masks_ids_times_and_indexes_with_placeholders() -> None:
    judge = matcher(about="${uuid1} ${http0}", blur=["k[0-9]+"])
    judge.vars["sid"] = ID
    judge.answered["first"] = "12"
    assert judge.fill(["$${x} ${first.index} ${x:3} ${http0}", {"${sid}": 1}]) == ["${x} 12 xxx 127.0.0.1:1", {ID: 1}]
    unique = judge.vars["uuid1"]
    recorded = judge.mask({"ID": unique, "at": "2026-01-02T03:04:05+01:00", "k77": 3, "ModifyIndex": 5})
    assert recorded == {"ID": "${uuid1}", "at": "<time>", "<any>": 3, "ModifyIndex": {"$index": 5}}
    judge.match("${sid} and ${b64:sid}", f"{ID} and MGYxZTJkM2MtNGI1YS02OTc4LTg3OTYtYTViNGMzZDJlMWYw", "body")


def test_look_up_selects_filters_and_counts_parts_of_a_json_body_by_path() -> None:
    body = {"Servers": [{"ID": "a", "Leader": True}, {"ID": "b", "Leader": False}]}
    assert look_up(body, ["Servers", {"Leader": False}, 0, "ID"]) == "b"
    assert look_up(body, ["Servers", "*", "ID"]) == ["a", "b"]
    assert look_up(body, ["Servers", "#"]) == 2
    assert look_up(body, ["#keys"]) == ["Servers"]
    kinds: dict[str, Any] = {"object": {}, "list": [], "string": "", "boolean": True, "null": None, "number": 1.5}
    assert all(look_up(value, ["#type"]) == kind for kind, value in kinds.items())
    assert look_up(body, ["Servers", 2, "ID"]) == look_up("text", ["*"]) == "$missing"


def test_recorded_indexes_are_replaced_by_placeholders_numbered_in_order() -> None:
    scenario = {"steps": [{"expect": {"headers": {"I": {"$index": 90}}, "body": [{"$index": 7}]}}, {"sleep": 1}]}
    name_indexes(scenario)
    assert scenario["steps"][0] == {"expect": {"headers": {"I": {"$index": "i2"}}, "body": [{"$index": "i1"}]}}


def test_soften_replaces_regex_groups_in_strings_with_the_any_placeholder() -> None:
    assert soften({"a": ["took 12 ms", "took"]}, re.compile(r"took (\d+) ms")) == {"a": ["took <any> ms", "took"]}


def answer(**changed: Any) -> Response:
    given: dict[str, Any] = {"status": 200, "headers": {"Content-Type": "application/json"}, "body": b"1", "seconds": 1}
    return Response(**{**given, **changed})


@pytest.mark.parametrize(
    ("expect", "got", "why"),
    [
        ({"headers": {"Content-Type": "Application/JSON"}, "body": 1, "seconds": [0.5, 1.5]}, answer(), ""),
        ({}, answer(status=500), "status: want 200, got 500 (1)"),
        ({"headers": {"Allow": "GET"}}, answer(), "header Allow is missing"),
        (
            {"headers": {"Allow": None}},
            answer(headers={"Allow": ""}),
            "header Allow is sent, and the reference does not",
        ),
        ({"headers": {"Allow": "GET"}}, answer(headers={"Allow": "PUT"}), "header Allow: want 'GET', got PUT"),
        ({"body": "1"}, answer(), "body: want '1', got 1"),
        ({"open": False}, answer(open=True), "the connection stayed open after the answer"),
        ({"seconds": [2, 3]}, answer(), "took 1.00 s, want 2 to 3"),
    ],
)
def test_response_check_reports_a_wrong_status_header_body_connection_state_or_duration(
    expect: dict[str, Any], got: Response, why: str
) -> None:
    with closing(Run({"name": "x", "steps": []}, ["http://127.0.0.1:1"])) as run:
        if not why:
            run.check({"expect": {"status": 200, **expect}}, got)
            return
        with pytest.raises(Mismatch) as caught:
            run.check({"expect": {"status": 200, **expect}}, got)
    assert str(caught.value).startswith(why)


@pytest.mark.parametrize(("took", "holds"), [([9, 9, 2], True), ([9, 9, 9, 2], False), ([0, 2], False)])
def test_scenario_is_retried_after_a_late_response_but_not_after_an_early_response(
    took: list[float], holds: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    seconds = iter(took)
    monkeypatch.setattr(Run, "send", lambda run, step: answer(seconds=next(seconds)))
    step = {"method": "GET", "path": "/", "expect": {"status": 200, "seconds": [1, 3]}}
    assert (play(["http://127.0.0.1:1"], {"name": "x", "steps": [step]}) == "") is holds


def test_capture_stores_body_and_header_values_in_variables_and_fails_on_a_missing_path() -> None:
    with closing(Run({"name": "x", "steps": []}, ["http://127.0.0.1:1"])) as run:
        got = answer(headers={"X-A": "h"}, body=json.dumps([{"ID": "00000000-0000-0001-0000-000000000003"}]).encode())
        run.capture({"capture": {"index": "body.0.ID|uuid_index", "up": "header.X-A|upper", "id": [0, "ID"]}}, got)
        assert (run.matcher.vars["index"], run.matcher.vars["up"]) == (2, "H")
        assert run.matcher.vars["id"].endswith("0003")
        for path in ("body.1.ID", "header.X-B", [1]):
            with pytest.raises(Mismatch, match="is not there"):
                run.capture({"capture": {"other": path}}, got)


def test_replay_command_reports_results_and_exits_1_if_a_scenario_fails(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    step = {"method": "GET", "path": "/", "expect": {"status": 200}}
    scenarios = [{"name": "nobody", "steps": [step]}, {"name": "three", "cluster": 3, "steps": []}]
    (tmp_path / "a.json").write_text(json.dumps([*scenarios, {"name": "empty", "steps": []}]))
    (tmp_path / "other.json").write_text("{}")
    assert main(["replay", "--node", "http://127.0.0.1:1", "-v", str(tmp_path)]) == 1
    said = capsys.readouterr().out.splitlines()
    assert said[0].startswith("differs a: nobody: step 1 (GET /): no answer: ConnectionRefusedError")
    assert said[1:] == ["held    a: empty", "1 passed, 1 failed, 1 skipped (they need more nodes or a special set-up)"]
    assert main(["replay", "--node", "http://127.0.0.1:1", "-k", "empty", str(tmp_path / "a.json")]) == 0
