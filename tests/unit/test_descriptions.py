"""Every command and flag has a description, and every public Python name has a docstring."""

import inspect
from functools import cached_property

import pytest

import pyconsul
import pyconsul.testing
from pyconsul.client import acl, blocking, kv, services, txn
from pyconsul.testing.killable_cluster import TestedServer
from pyconsul.testing.memory_server import Asked
from pyconsul_cli.registry import COMMANDS, GROUPS, load, synopsis

EXPORTED = [getattr(module, name) for module in (pyconsul, pyconsul.testing) for name in module.__all__]
CLIENT_PARTS = [acl.AsyncAcl, kv.AsyncKv, services.AsyncServices, blocking.Acl, blocking.Kv, blocking.Services]
PUBLIC = [*filter(callable, EXPORTED), *CLIENT_PARTS, txn.put, txn.cas, txn.delete, txn.check, TestedServer, Asked]


def docstrings_of_members(kind: object) -> dict[str, str | None]:
    """Of the public methods and properties. A descriptor must not pass off the docstring of its own class."""
    return {
        name: None if member.__doc__ == type(member).__doc__ else member.__doc__
        for name, member in inspect.getmembers(kind)
        if not name.startswith("_") and (inspect.isroutine(member) or isinstance(member, property | cached_property))
    }


def test_every_command_group_and_flag_has_a_description() -> None:
    texts = {name: about for name, (_, about) in GROUPS.items()}
    for name in COMMANDS:
        texts[name] = load(name).about
        texts |= {f"{name} -{flag.name}": flag.help for flag in load(name).flags}
    undescribed = [name for name, text in texts.items() if not text.endswith(".")]
    assert not undescribed, f"in cli/pyconsul_cli, give each a description that ends with a full stop: {undescribed}"
    unsummarized = [name for name in (*COMMANDS, *GROUPS) if not synopsis(name)]
    assert not unsummarized, f"in cli/pyconsul_cli/registry.py, give each a summary of one line: {unsummarized}"


@pytest.mark.parametrize("public", PUBLIC, ids=lambda each: each.__name__)
def test_every_public_python_name_has_a_docstring(public: type) -> None:
    generated = f"{public.__name__}("  # by NamedTuple
    assert public.__doc__ and not public.__doc__.startswith(generated), f"give {public.__name__} a docstring"
    bare = [name for name, text in docstrings_of_members(public).items() if not text]
    assert not bare, f"give these members of {public.__name__} a docstring, or a leading underscore: {bare}"


@pytest.mark.parametrize("name", [name for name in pyconsul.__all__ if f"Async{name}" in pyconsul.__all__])
def test_blocking_and_asyncio_methods_have_the_same_docstrings(name: str) -> None:
    blocking_texts, async_texts = (docstrings_of_members(getattr(pyconsul, each)) for each in (name, f"Async{name}"))
    shared = (blocking_texts.keys() & async_texts.keys()) - {"campaign"}  # only a task's work can be cancelled
    different = sorted(member for member in shared if blocking_texts[member] != async_texts[member])
    assert not different, f"give these members the same docstring in {name} and in Async{name}: {different}"
