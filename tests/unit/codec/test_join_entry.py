"""go-discover's syntax. compat/real_consul/test_auto_join.py compares it with Consul."""

import pytest

from pyconsul.codec.join_entry import is_lookup, parse_pairs, redact_entry
from pyconsul.codec.quote import quote
from pyconsul.errors import DecodeError


@pytest.mark.parametrize(
    ("entry", "pairs"),
    [
        ("  a=b   c = d\n", {"a": "b", "c": "d"}),
        ('"a b"="c=d"e=""', {"a b": "c=d", "e": ""}),
        (r'a="\"\\\t\x41\101\u00e4\U000000e4\xc3\xa4"', {"a": '"\\\tAAäää'}),
        (r"""a='b%20' c=d"e\n""", {"a": "'b%20'", "c": r'd"e\n'}),
        ("a=b\tc \td=e", {"a": "b\tc", "d": "e"}),
    ],
)
def test_a_join_entry_is_parsed_into_key_value_pairs(entry, pairs):
    assert parse_pairs(entry) == pairs


@pytest.mark.parametrize(
    ("entry", "error"),
    [
        ("a=b a=c", "a: duplicate key"),
        ("region=b c", "c: missing '='"),
        ("a=", "a: missing value"),
        ("a==b", "a: missing value"),
        ("a=b=c", """a: - equals in key's value, enclosing double-quote needed a="value-with-=-symbol\""""),
        ('a="b', "a: unbalanced quotes"),
        ('a="b\\', "a: unterminated escape sequence"),
        ('a=b "c', "a: error with key=value pair unbalanced quotes"),
        *((f'a="{text}"', "a: invalid syntax") for text in ("\n", r"\'", r"\x4", r"\400", r"\ud800", r"\UFFFFFFFF")),
        ("password=two words", "hidden: missing '='"),
        ("password=two words=", "hidden: missing value"),
        ("provider=os password:S3", "hidden: missing '='"),
    ],
)
def test_an_invalid_join_entry_is_refused_with_a_reason(entry, error):
    with pytest.raises(DecodeError) as caught:
        parse_pairs(entry)
    assert str(caught.value) == error


def test_quoted_keys_and_values_with_any_character_parse_back_unchanged():
    text = "".join(map(chr, range(0x300))) + "\U000e0001"
    assert parse_pairs(f"{quote(text)}={quote(text)}") == {text: text}


@pytest.mark.parametrize(
    ("entry", "shown"),
    [
        ("provider=aws tag_key=a tag_value=b", "provider=aws tag_key=hidden tag_value=b"),
        ('provider=k8s label_selector="a=b" other = "c d"', 'provider=k8s label_selector="a=b" other=hidden'),
        ("provider=os password=two words", "provider=os hidden"),
        ('provider="os password=a"', "provider=hidden"),
        ("provider=os,password=a", "provider=hidden hidden"),
        ("provider=os password=a S3=b", "provider=os password=hidden hidden=hidden"),
        (r'provider=k8s kubeconfig="users:\n- a"', "provider=k8s kubeconfig=hidden"),
        ("exec=/bin/find", "exec=/bin/find"),
        ("exec=discover addrs provider=os", "exec=discover hidden"),
        ("exec=TOKEN=a find", "exec=hidden hidden"),
        ("exec='find -t a'", "exec=find hidden"),
        (" exec = find a", "exec=find hidden"),
        ("provider = aws secret_access_key = a", "provider=aws secret_access_key=hidden"),
        ("provder=os password = a", "provder=hidden password=hidden"),
    ],
)
def test_secrets_in_a_join_entry_are_redacted(entry, shown):
    assert is_lookup(entry) and redact_entry(entry) == shown
