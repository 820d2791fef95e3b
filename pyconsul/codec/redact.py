"""Redacts the secrets of a configuration wherever it is echoed: in errors, in the log, in ``agent/self``."""

import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any

from pyconsul.codec.join_entry import HIDDEN as HIDDEN
from pyconsul.codec.join_entry import redact_entry
from pyconsul.errors import ConfigError

_SECRET_PATH = re.compile(
    r"(?:^encrypt|tokens?|secret(?:_?id)?|password|private_?key|headers?|body|args)(?:$|[.\[])", re.I
)
_SECRET_FLAG = re.compile(r"--?(?:encrypt|hcl|[\w-]*(?:token|secret|password))", re.I)

_WORDS = "key|token|secret|passw"
_SECRET_NAME = re.compile(rf"{_WORDS}|^(?:encrypt|headers?|body)$", re.I)
"""Field names that hold secrets, including the headers and bodies of HTTP requests."""
_AFTER_NAME = re.compile(
    rf"((?<![^\s=:])(?=[^\s=:]*?(?:{_WORDS}))[^\s=:]*+(?:=|:\s*))(?:\"(?:\\.|[^\"\\])*+\"|\"\S*|\S)*+", re.I
)
"""Matches a secret's name and its value, as in ``X-Consul-Token: …``.

It is not applied to error messages, where it would also hide the word after ``invalid key:``.
"""
_LOOKUP = re.compile(r"^ *exec *=|(?<!\S)provider *=")
"""Detects an ``exec=`` or ``provider=`` entry of ``retry_join`` in an arbitrary string."""

# User input gets here through the log: all repetitions that may backtrack are bounded, to keep the time linear.
_NAME = r"(?:(?:token|secret|passw|[_-]key|apikey)[\w.-]{0,40}(?<!file)|\bencrypt|(?<=[?&])key)=(?!<hidden>|true|false)"
_QUOTED = r"""\\".{0,500}?(?<!\\)\\"|"(?:\\.|[^"\\]){0,500}"|'[^']{0,500}'"""
_IN_TEXTS = tuple(
    re.compile(pattern, re.I | re.S)
    for pattern in (
        r"(-----BEGIN [A-Z ]{0,20}PRIVATE KEY-----).*?(?=-----END|\Z)",
        r"(://)(?:[^\s/@:]{0,100}:(?!\d+(?:/|\s))[^\s]{0,200}|[^\s/]{1,500})(?=@)",  # a URL's userinfo
        r"(\w:)[^\s/@:]{1,200}(?=@\w)",  # the password in user:password@host, without a scheme
        rf"([?&][\w.-]{{0,40}}?{_NAME})[^\s&\"']+",  # a secret parameter in a URL's query
        # A secret in a name=value pair, as in an entry of retry_join.
        rf"({_NAME})(?!{HIDDEN}&)(?:{_QUOTED}|\S+?(?=[\"':,\])]{{0,4}}(?:\s|\Z)))",
        # A secret in a provider= entry that has spaces around its "=".
        rf"(provider=(?:(?!provider=).){{1,500}}?(?:{_WORDS})\w{{0,20}}(?: {{1,9}}=|= )).+",
        r"((?<![\w+/]))(?:[a-z0-9+/]{22}==|[a-z0-9+/]{43}=)(?![\w=])",  # a gossip key
        rf"((?<![^\s\"'\[=])exec=[^\s\"']{{1,300}} )(?!{HIDDEN}\b)[^\n]+",  # the arguments of a join command
    )
)


def redact(text: str) -> str:
    """Replaces credentials in URLs, private keys, gossip keys and values as in ``api_token=…`` with "hidden"."""
    if "=" in text or "@" in text or "-----" in text:
        for pattern in _IN_TEXTS:
            text = pattern.sub(rf"\1{HIDDEN}", text)
    return text


def redact_all(value: Any) -> Any:
    """Redacts all strings in a value. A list may be a command line: what follows ``-token`` is hidden, too."""
    if isinstance(value, Mapping):
        return {name: redact_all(item) for name, item in value.items()}
    if isinstance(value, list | tuple):
        return [HIDDEN if _follows_flag(value, at) else redact_all(item) for at, item in enumerate(value)]
    return redact(value) if isinstance(value, str) else value


def _follows_flag(words: Sequence[object], at: int) -> bool:
    before = words[at - 1] if at else None
    return isinstance(before, str) and _SECRET_FLAG.fullmatch(before) is not None


@contextmanager
def redacted_errors() -> Iterator[None]:
    """Redacts secrets from a ConfigError raised in the ``with`` block, in the part that may quote the input."""
    try:
        yield
    except ConfigError as error:
        error.args = (redact(error.problem) + error.remedy,)
        raise


def shown_program(word: str) -> str:
    """Returns the first word of a command line, or "hidden" if it has a space and so may be the whole line."""
    return HIDDEN if len(word.split()) > 1 else word


def is_secret(path: str) -> bool:
    """Returns whether a configuration key, such as ``acl.tokens.agent``, holds a secret."""
    return _SECRET_PATH.search(path) is not None


def without_secrets(value: Any, name: str = "") -> Any:
    """Redacts a free-form value conservatively: hides everything below a key whose name suggests a secret."""
    is_below = _SECRET_NAME.search(name)
    if isinstance(value, Mapping):
        return {each: without_secrets(item, name if is_below else each) for each, item in value.items()}
    if isinstance(value, list | tuple):
        return [without_secrets(item, name) for item in value]
    if is_below and value:
        return HIDDEN
    if isinstance(value, str) and _LOOKUP.search(value):
        return redact(redact_entry(value))
    return redact(_AFTER_NAME.sub(rf"\1{HIDDEN}", value)) if isinstance(value, str) else value
