"""Filter expressions: grammar, comparisons, and the errors for what does not fit."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyconsul.codec.expression import DEPTH_MAX, EXPRESSION_MAX
from pyconsul.codec.filters import Filters
from pyconsul.errors import DecodeError, OverBudgetError
from pyconsul.model.catalog import CHECK, HEALTH, NODE, SERVICE, Check, Health, Node, Service

DB1 = Node("", "db1", "10.0.0.1", "dc1", meta={"rack": "r1", "a-b": "2"})
WEB = Service("db1", "w1", "web", tags=["v1", "blue"], port=80, tagged_addresses={"lan": {"Address": "::1", "Port": 8}})
PROXY = Service("db1", "p", "p", proxy={"DestinationServiceName": "web", "Upstreams": [{"DestinationName": "db"}]})
CHECKS = [Check("db1", "disk", "disk", "passing"), Check("db1", "w", "w", "warning", service_id="w1")]

OF_NODES, OF_SERVICES, OF_HEALTH = Filters(NODE), Filters(SERVICE), Filters(HEALTH)


@pytest.mark.parametrize(
    "expression",
    [
        "Node == db1",
        'Node=="db1"',
        "  Node\n !=\t`db2`  ",
        "Meta.rack == r1 and Node == x or Address contains 0.0",
        "Meta.rack == r1 and ( Node == x or Address contains `0.0` )",
        "not Node == x and not (Node == y)",
        "not not Node == db1",
        r'Node == "\x64\142\u0031"',
        'Meta["a-b"] == 2',
        "rack in Meta",
        "Meta is not empty",
        "TaggedAddresses is empty",
        'Node matches "^db[0-9]$"',
        '"" in Node',
    ],
)
def test_matching_expressions_select_the_record(expression: str) -> None:
    fits = OF_NODES.compile(expression)
    assert fits(DB1)
    assert not OF_NODES.compile(f"not ({expression})")(DB1)


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ("Meta.gone == x", False),
        ("Meta.gone != x", True),
        ("x in Meta.gone", False),
        ("x not in Meta.gone", True),
        ("Meta.gone matches zzz", True),
        ("Meta.gone not matches zzz", True),
    ],
)
def test_missing_map_key_fails_equal_and_in_but_passes_negations_and_matches(expression: str, expected: bool) -> None:
    assert OF_NODES.compile(expression)(DB1) is expected


@pytest.mark.parametrize(
    ("expression", "expected"),
    [
        ('Port == "0x50"', True),
        ("Port != 80", False),
        ("EnableTagOverride == F", True),
        ("Weights.Passing == 1", True),
        ("TaggedAddresses.lan.Port == 8", True),
        ("TaggedAddresses.wan.Port == 8", False),
        ("v1 in Tags and green not in Tags", True),
        ("Connect.Native == true", False),
        ('PeerName == ""', True),
        ("Locality.Zone == z", False),
    ],
)
def test_values_are_compared_in_the_type_of_the_field(expression: str, expected: bool) -> None:
    assert OF_SERVICES.compile(expression)(WEB) is expected


def test_filters_select_by_the_fields_of_a_proxy() -> None:
    upstream = OF_SERVICES.compile("Proxy.Upstreams.DestinationName == db")
    assert upstream(PROXY)
    assert not upstream(WEB)


@pytest.mark.parametrize("expression", ["Checks.Status == warning", "Checks.Status != warning", "Service.Port == 80"])
def test_filter_on_a_list_matches_if_any_item_matches(expression: str) -> None:
    fits = OF_HEALTH.compile(expression)
    assert fits(Health(DB1, WEB, CHECKS))
    assert not fits(Health(DB1, PROXY, []))


@pytest.mark.parametrize(
    ("expression", "error"),
    [
        ("( Node == x", '1:12 (11): rule "grouping": Unmatched parentheses'),
        ('Node == "x', '1:11 (10): rule "string": Unterminated string literal'),
        ("Meta[foo] == x", '1:6 (5): rule "index": Invalid index'),
        ('Meta["a" == x', '1:10 (9): rule "index": Unclosed index expression'),
        ("Node == 05", '1:10 (9): rule "number": Invalid number literal'),
        ("é == x", "1:1 (0): no match found, expected: a selector, a value, not, or ("),
        ('Node == "é" and\nx in 5', '2:6 (22): rule "match": Invalid selector'),
        (r'Node == "\q"', '1:9 (8): rule "string": invalid syntax'),
        (r'Node == "\ud800"', '1:9 (8): rule "string": invalid syntax'),
        ("Meta.a.b == x", 'Selector "Meta.a.b" is not valid'),
        ("ModifyIndex == 1", 'Selector "ModifyIndex" is not valid'),
        ("Meta == x", 'Invalid match operator "Equal" for selector "Meta"'),
        ("Node is not empty", 'Invalid match operator "Is Not Empty" for selector "Node"'),
        ('Node matches "("', 'Failed to compile regular expression "(": missing closing ): `(`'),
    ],
)
def test_filter_errors_name_the_position_or_the_invalid_part(expression: str, error: str) -> None:
    with pytest.raises(DecodeError) as raised:
        OF_NODES.compile(expression)
    assert str(raised.value) == error


@pytest.mark.parametrize(
    "expression",
    [
        *("", "Node", "Node = x", "Node == x and", "Node == x AND Node == y", "not(Node == x)", "Node == x )"),
        *('"x" == Node', "Node == 'x'", "Node > 1", "Node == a-b", "(Node == x)and(Node == y)", "Node === x"),
    ],
)
def test_an_invalid_expression_is_refused(expression: str) -> None:
    with pytest.raises(DecodeError):
        OF_NODES.compile(expression)


def test_check_definition_is_not_a_valid_selector() -> None:
    with pytest.raises(DecodeError, match=r'^Selector "Definition" is not valid$'):
        Filters(CHECK).compile("Definition.HTTP == x")


@pytest.mark.parametrize(
    "expression",
    [
        "Node == " + "x" * EXPRESSION_MAX,
        "(" * (DEPTH_MAX + 1) + "Node == x" + ")" * (DEPTH_MAX + 1),
    ],
)
def test_too_long_or_too_deeply_nested_expression_is_refused(expression: str) -> None:
    with pytest.raises(OverBudgetError):
        OF_NODES.compile(expression)


def test_regexes_in_one_filter_are_refused_if_too_large_in_total() -> None:
    with pytest.raises(DecodeError, match="expression too large"):
        OF_NODES.compile(" or ".join(['Node matches "(a{10}b{10}){30}"'] * 100))


@given(st.text('Nodeatrx01 "`\\.[]()=!\nis notemypcd'))
def test_arbitrary_text_compiles_to_a_filter_or_raises_decode_error(text: str) -> None:
    try:
        assert OF_NODES.compile(text)(DB1) in (True, False)
    except DecodeError as error:
        assert str(error)  # the only error there may be


def test_large_regex_on_a_long_text_raises_over_budget() -> None:
    fits = OF_NODES.compile('Address matches "(a?b?){300}c"')
    assert not fits(Node("", "n", "ab" * 500, "dc1"))
    with pytest.raises(OverBudgetError, match="text of 4000 characters"):
        fits(Node("", "n", "ab" * 2000, "dc1"))
