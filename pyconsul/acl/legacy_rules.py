"""Translates the rules of legacy tokens, which Consul had up to 1.10. In their syntax, every name is a prefix."""

from pyconsul.acl.rules import NAMED, UNNAMED, blocks_in, levels_in, parse_document, rules_in
from pyconsul.codec.quote import quote

LEGACY_UNNAMED = ("keyring", "operator")
"""The unnamed resources of the legacy syntax.

Consul ignores any legacy rule for a resource that is neither here nor in ``NAMED``, even ``acl`` and ``key_prefix``.
"""

DENY_ALL = "".join(
    [*(f'{kind} = "deny"\n' for kind in UNNAMED), *(f'{kind}_prefix "" {{\n  policy = "deny"\n}}\n' for kind in NAMED)]
)


def translate_rules(text: str) -> str:
    """Translates legacy rules to the current policy syntax. Raises RulesError if they are invalid."""
    known = (*NAMED, *LEGACY_UNNAMED)
    document = {word: value for word, value in parse_document(text)[0].items() if word.lower() in known}
    rules_in(document)  # This call only validates the access levels.
    lines = [f"{resource} = {quote(level)}" for resource, level in levels_in(document).items()]
    for block in blocks_in(document):
        resource, name, body = block.resource, block.name, block.body
        keys = ("policy", "intentions") if resource == "service" else ("policy",)
        levels = [f"  {key} = {quote(body[key])}" for key in keys if body.get(key)]
        lines += [f"{resource}_prefix {_string(name)} {{", *levels, "}"]
    return "".join(f"{line}\n" for line in lines)


def _string(name: str) -> str:
    """Quotes a name as an HCL string, and escapes ``${``, which would begin an interpolation."""
    return quote(name).replace("${", "\\u0024{")
