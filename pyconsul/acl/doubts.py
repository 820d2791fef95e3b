"""Tells what in the text of a policy does not do what its writer will expect.

Consul takes such texts without a word, and so does pyconsul: programs rely on it. But a ``deny`` under a mistyped
resource forbids nothing, and whoever wrote it should know.
"""

from __future__ import annotations

from collections.abc import Iterator
from difflib import get_close_matches
from itertools import islice

from pyconsul.acl.rules import LEVELS, NAMED, UNNAMED, Block, Document, blocks_in, levels_in
from pyconsul.codec.quote import quote

SHOWN_MAX = 8
WORD_MAX = 64

_RESOURCES = (*NAMED, *(f"{kind}_prefix" for kind in NAMED), *UNNAMED)
_OF_ENTERPRISE = ("namespace", "partition", "sentinel")
_WORDS = ("policy",)
_WORDS_OF_SERVICES = ("policy", "intentions")


def doubts_in(document: Document, mistake: str) -> list[str]:
    """Sentences, the first ones if there are many. For what ``parse_document`` gives and ``rules_in`` accepts."""
    found = list(islice(_all(document, mistake), SHOWN_MAX + 1))
    return [*found[:SHOWN_MAX], "And so on"] if len(found) > SHOWN_MAX else found


def _all(document: Document, mistake: str) -> Iterator[str]:
    if mistake:
        yield f"What follows has no effect: {' '.join(mistake.split())}"
    for word in document:
        if word.lower() not in _RESOURCES:
            yield f"There is no resource {_shown(word)}, so its rules have no effect{_meant(word, _RESOURCES)}"
    for resource, level in levels_in(document).items():
        if level not in LEVELS:
            effect = "has no effect" if level.lower() == "write" else "can only restrict, and Consul ignores it"
            yield f"{resource} = {quote(level)} {effect}: write {quote(level.lower())}"
    for block in blocks_in(document):
        yield from _in_block(block)


def _in_block(block: Block) -> Iterator[str]:
    resource, name, body, named = block
    rule = f"{resource} {_shown(name)}"
    if not named:
        yield f"{resource} lacks a name, so this is the rule {rule} {{ … }}"
        return
    known = _WORDS_OF_SERVICES if resource.startswith("service") else _WORDS
    for word, value in body.items():
        if word not in known:
            yield f"In {rule}, {_shown(word)} has no effect{_meant(word, known)}"
        elif value and value != value.lower():
            where = "in Consul " if value.lower() == "deny" else ""
            effect = f"gives way {where}to any other rule for this name"
            yield f"{rule} with {quote(value)} {effect}: write {quote(value.lower())}"


def _shown(word: str) -> str:
    return quote(word if len(word) <= WORD_MAX else word[:WORD_MAX] + "…")


def _meant(word: str, known: tuple[str, ...]) -> str:
    if word.lower().removesuffix("_prefix") in _OF_ENTERPRISE:
        return ": only Consul Enterprise has it"
    near = get_close_matches(word[:WORD_MAX].lower(), known, n=1, cutoff=0.66)
    return f". Did you mean {near[0]}?" if near else ""
