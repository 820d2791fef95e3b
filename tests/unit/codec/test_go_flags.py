"""Command lines by Go's flag rules."""

import pytest

from pyconsul.codec.go_flags import (
    BOOL,
    DURATION,
    INT,
    PAIRS,
    STRING,
    STRINGS,
    UINT,
    Flag,
    FlagError,
    FlagSet,
    HelpRequested,
)

FLAGS = FlagSet(
    Flag("name", STRING, "a text"),
    [
        Flag("cas", BOOL, "a truth value"),
        Flag("port", INT, "a number"),
        Flag("flags", UINT, "a number without sign", 7),
        Flag("wait", DURATION, "a time", 2_000_000_000),
        Flag("join", STRINGS, "a list"),
        Flag("meta", PAIRS, "a map"),
        Flag("node-meta", PAIRS, "a map with colons", separator=":"),
        Flag("expect", INT, "a number or nothing", optional=True),
        Flag("trailing", UINT, "a number or nothing", optional=True),
        Flag("server", BOOL, "a truth value or nothing", optional=True),
        Flag("threshold", DURATION, "a time or nothing", optional=True),
    ],
)


@pytest.mark.parametrize("words", [["-name", "x"], ["--name", "x"], ["-name=x"], ["--name=x"]])
def test_flag_takes_one_or_two_dashes_and_its_value_after_equals_or_a_space(words: list[str]) -> None:
    parsed = FLAGS.parse([*words, "rest"])
    assert parsed.string("name") == "x"
    assert parsed.args == ["rest"]
    assert parsed.given == {"name"}


def test_omitted_flags_have_their_default_values() -> None:
    parsed = FLAGS.parse([])
    assert parsed.string("name") == ""
    assert parsed.boolean("cas") is False
    assert parsed.integer("flags") == 7
    assert parsed.integer("wait") == 2_000_000_000
    assert parsed.strings("join") == []
    assert parsed.pairs("meta") == {}
    assert parsed.optional("expect") is None
    assert parsed.optional("server") is None
    assert not parsed.given


def test_a_boolean_flag_takes_a_value_only_after_an_equals_sign() -> None:
    parsed = FLAGS.parse(["-cas", "false"])
    assert parsed.boolean("cas") is True
    assert parsed.args == ["false"]
    assert FLAGS.parse(["-cas=false"]).boolean("cas") is False
    assert FLAGS.parse(["-cas=T"]).boolean("cas") is True


@pytest.mark.parametrize(
    ("words", "args"),
    [
        (["-cas", "a", "-name", "b"], ["a", "-name", "b"]),
        (["-cas", "-", "-name", "b"], ["-", "-name", "b"]),
        (["-cas", "--", "-name", "b"], ["-name", "b"]),
        (["", "-cas"], ["", "-cas"]),
    ],
)
def test_flag_parsing_stops_at_the_first_positional_argument(words: list[str], args: list[str]) -> None:
    assert FLAGS.parse(words).args == args


def test_a_flag_value_may_begin_with_a_dash_or_contain_an_equals_sign() -> None:
    assert FLAGS.parse(["-name", "-cas"]).string("name") == "-cas"
    assert FLAGS.parse(["-name=a=b"]).string("name") == "a=b"
    assert FLAGS.parse(["-name="]).string("name") == ""


def test_repeated_scalar_flag_keeps_the_last_value_while_lists_and_maps_accumulate() -> None:
    parsed = FLAGS.parse(
        ["-name=a", "-name=b", "-join", "x", "-join=y", "-meta", "k=1", "-meta=l=2=3", "-meta=k=4", "-node-meta=a:b:c"]
    )
    assert parsed.string("name") == "b"
    assert parsed.strings("join") == ["x", "y"]
    assert parsed.pairs("meta") == {"k": "4", "l": "2=3"}
    assert parsed.pairs("node-meta") == {"a": "b:c"}


@pytest.mark.parametrize(
    ("text", "value"), [("0x10", 16), ("0o17", 15), ("0b11", 3), ("1_000", 1000), ("017", 15), ("0x_ff", 255), ("0", 0)]
)
def test_integer_flags_accept_go_literals_in_hex_octal_and_binary(text: str, value: int) -> None:
    assert FLAGS.parse([f"-flags={text}"]).integer("flags") == value
    assert FLAGS.parse([f"-port=-{text}"]).integer("port") == -value


@pytest.mark.parametrize(
    ("words", "text"),
    [
        (["--nosuch"], "flag provided but not defined: -nosuch"),
        (["-nosuch=3"], "flag provided but not defined: -nosuch"),
        (["---cas"], "bad flag syntax: ---cas"),
        (["-=x"], "bad flag syntax: -=x"),
        (["-name"], "flag needs an argument: -name"),
        (["-cas=maybe"], 'invalid boolean value "maybe" for -cas: parse error'),
        (["-cas="], 'invalid boolean value "" for -cas: parse error'),
        (["-flags=abc"], 'invalid value "abc" for flag -flags: parse error'),
        (["-flags=-1"], 'invalid value "-1" for flag -flags: parse error'),
        (["-flags=1__0"], 'invalid value "1__0" for flag -flags: parse error'),
        (["-flags=_1"], 'invalid value "_1" for flag -flags: parse error'),
        (["-flags=0x"], 'invalid value "0x" for flag -flags: parse error'),
        (["-flags=08"], 'invalid value "08" for flag -flags: parse error'),
        (["-flags=18446744073709551616"], 'invalid value "18446744073709551616" for flag -flags: value out of range'),
        (["-port=9223372036854775808"], 'invalid value "9223372036854775808" for flag -port: value out of range'),
        (["-wait=abc"], 'invalid value "abc" for flag -wait: parse error'),
        (["-wait=5"], 'invalid value "5" for flag -wait: parse error'),
        (["-meta=foo"], 'invalid value "foo" for flag -meta: Missing "=" value in argument: foo'),
        (["-expect=two"], 'invalid value "two" for flag -expect: strconv.Atoi: parsing "two": invalid syntax'),
        (["-expect=0x10"], 'invalid value "0x10" for flag -expect: strconv.Atoi: parsing "0x10": invalid syntax'),
        (["-server=ja"], 'invalid boolean value "ja" for -server: strconv.ParseBool: parsing "ja": invalid syntax'),
        (["-trailing=-1"], 'invalid value "-1" for flag -trailing: strconv.ParseUint: parsing "-1": invalid syntax'),
        (
            ["-trailing=99999999999999999999"],
            (
                'invalid value "99999999999999999999" for flag -trailing: '
                'strconv.ParseUint: parsing "99999999999999999999": value out of range'
            ),
        ),
        (["-threshold=abc"], 'invalid value "abc" for flag -threshold: time: invalid duration "abc"'),
    ],
)
def test_flag_errors_have_the_texts_of_go(words: list[str], text: str) -> None:
    with pytest.raises(FlagError) as caught:
        FLAGS.parse(words)
    assert str(caught.value) == text


@pytest.mark.parametrize("word", ["-h", "--help"])
def test_a_request_for_help_is_distinguished_from_an_error(word: str) -> None:
    with pytest.raises(HelpRequested):
        FLAGS.parse([word])


def test_reading_a_flag_as_the_wrong_type_raises_type_error() -> None:
    parsed = FLAGS.parse(["-cas"])
    with pytest.raises(TypeError, match="-cas"):
        parsed.integer("cas")
    with pytest.raises(TypeError, match="-expect"):
        parsed.integer("expect")


def test_mutating_a_parsed_list_does_not_change_the_flags_default() -> None:
    flags = FlagSet(Flag("x", STRINGS, "a list", ["a"]))
    flags.parse([]).strings("x").append("b")
    assert flags.parse([]).strings("x") == ["a"]
    assert flags.parse(["-x=c"]).strings("x") == ["c"], "a default gives way to what is given"


def test_two_flags_can_append_to_the_same_list() -> None:
    flags = FlagSet(Flag("file", STRINGS, "files"), Flag("dir", STRINGS, "folders", into="file"))
    assert flags.parse(["-dir=a", "-file=b", "-dir=c"]).strings("file") == ["a", "b", "c"]


def test_flag_set_exposes_names_defaults_and_help_texts() -> None:
    assert [flag.name for flag in FLAGS][:2] == ["name", "cas"]
    wait = FLAGS.get("wait")
    assert wait is not None and wait.default_text() == "2s"
    assert Flag("a", BOOL, "", True).default_text() == "true"
    assert Flag("a", STRING, "", "dc1").default_text() == "dc1"
    assert Flag("a", INT, "").default_text() == ""
    assert FlagSet(Flag("a", INT, "one"), Flag("a", INT, "two")).get("a").help == "two"  # type: ignore[union-attr]
