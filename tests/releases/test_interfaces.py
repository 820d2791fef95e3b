"""Scripts and programs that were written for a release work with this version."""

from __future__ import annotations

import inspect
import re
import subprocess
import sys
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any, Literal

import pytest

import pyconsul
from pyconsul.net.http.server import Application
from pyconsul.released_modules import MOVED
from tests.releases import interfaces, python_types
from tests.support.paths import ROOT


@pytest.mark.parametrize("kind", interfaces.KINDS)
def test_every_public_interface_of_earlier_releases_still_exists(kind: str) -> None:
    kept = interfaces.read(kind)
    assert kept
    assert [line for line in kept if not interfaces.has(kind, line)] == []


@pytest.mark.gate
@pytest.mark.parametrize("kind", interfaces.KINDS)
def test_recording_interfaces_appends_new_entries_without_duplicating_old_entries(
    kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(interfaces, "FOLDER", tmp_path / "interfaces")
    today = list(interfaces.KINDS[kind]())
    interfaces.add(kind, today[1:3])
    interfaces.add(kind, today)
    assert interfaces.read(kind) == [*today[1:3], today[0], *today[3:]]
    assert all(interfaces.has(kind, line) for line in today)


@pytest.mark.parametrize(
    ("kind", "line"),
    [
        ("commands", "kv get -sorted"),
        ("requests", "GET /v1/kv/{}?sorted"),
        ("settings", '{"dns_config":{"sorted":true}}'),
        ("settings", '{"server":"x"}'),
        ("python", "pyconsul NoClient"),
        ("python", "pyconsul Client.kv.sort(self)"),
        ("python", "pyconsul Client(address=..., token=..., sort=...)"),
        ("arguments", "pyconsul Client(token: builtins.bytes)"),
        ("arguments", "pyconsul Client(sort: builtins.str)"),
        ("arguments", "pyconsul Client(token: pyconsul.tokens.Token)"),
        ("exceptions", "pyconsul InUseError(builtins.KeyError, builtins.Exception)"),
        ("exceptions", "pyconsul NoError(builtins.Exception)"),
        ("imports", "pyconsul.http_client.client NoAnswer"),
        ("entry-points", "python -m pyconsul.version"),
    ],
)
def test_the_interface_check_detects_a_missing_flag_setting_or_python_name(kind: str, line: str) -> None:
    assert not interfaces.has(kind, line)


@pytest.mark.parametrize(
    ("now", "fit"),
    [
        (lambda a, b=1, *, c=1: 0, True),
        (lambda a, b=1, d=1, *, c=1, e=1: 0, True),
        (lambda *args, **kwargs: 0, True),
        (lambda a, b, *, c=1: 0, False),
        (lambda a, d, b=1, *, c=1: 0, False),
        (lambda b, a=1, *, c=1: 0, False),
        (lambda a, b=1, *, c=1, e: 0, False),
        (lambda a, b=1: 0, False),
    ],
)
def test_a_new_signature_is_compatible_only_if_it_accepts_all_old_calls(now: Callable[..., int], fit: bool) -> None:
    assert interfaces.fits(inspect.signature(lambda a, b=1, *, c=1: 0), inspect.signature(now)) is fit


@pytest.mark.parametrize(
    ("before", "now", "accepted"),
    [
        (str, str | bytes | None, True),
        (int, float, True),
        (list[bool], Sequence[int], True),
        (Literal["a"], str, True),
        (Callable[[Iterable[str]], bool], Callable[[list[str]], Any], True),
        (str | None, str, False),
        (float, int, False),
        (Iterable[str], list[str], False),
        (list[str], list[bytes], False),
        (str, Literal["a"], False),
        (Literal["a", "b"], Literal["a"], False),
        (Callable[[list[str]], None], Callable[[Iterable[str]], None], False),
        (Callable[[], None], Callable[[str], None], False),
    ],
)
def test_a_new_argument_type_is_compatible_only_if_it_accepts_all_old_values(
    before: Any, now: Any, accepted: bool
) -> None:
    assert python_types.accepts(now, before) is accepted


@pytest.mark.parametrize("base", [OSError, pyconsul.RequestError])
def test_a_new_base_class_of_a_released_exception_counts_as_a_breaking_change(
    base: type[Exception], monkeypatch: pytest.MonkeyPatch
) -> None:
    """An ``except`` clause that stands earlier in a program would catch the exception now."""
    *_, line = [each for each in interfaces.read("exceptions") if each.startswith("pyconsul InUseError(")]
    monkeypatch.setattr(pyconsul, "InUseError", type("InUseError", (base, pyconsul.ClientError), {}), raising=False)
    assert not interfaces.has("exceptions", line)


def test_the_protocol_of_http_applications_has_only_its_released_members():
    members = {name for name in (*vars(Application), *Application.__annotations__) if not name.startswith("_")}
    assert members == {"clock", "settings", "time_slices", "handle", "measure"}


@pytest.mark.parametrize(
    ("module", "page"),
    [
        ("pyconsul_cli.reference", "cli.md"),
        ("pyconsul.config.reference", "configuration.md"),
        ("pyconsul.telemetry.reference", "metrics.md"),
    ],
)
def test_a_reference_module_prints_its_page(module, page):
    printed = subprocess.check_output([sys.executable, "-m", module], text=True)
    assert printed and (ROOT / "docs/reference" / page).read_text().endswith(printed)


def test_each_moved_module_has_a_type_stub_that_reexports_its_new_locations():
    for module, sources in MOVED.items():
        stub = ROOT / "pyconsul" / (module.replace(".", "/") + (".pyi" if sources else "/__init__.pyi"))
        assert tuple(re.findall(r"^from pyconsul\.(\S+) import \*", stub.read_text(), re.M)) == sources


@pytest.mark.gate
@pytest.mark.slow
def test_mypy_accepts_all_imports_that_releases_offered(tmp_path):
    lines = enumerate(map(str.split, interfaces.read("imports")))
    program = "".join(f"from {module} import {name} as _{at}\nreveal_type(_{at})\n" for at, (module, name) in lines)
    (tmp_path / "program.py").write_text(program)
    command = [sys.executable, "-m", "mypy", tmp_path / "program.py"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    untyped = (": error: ", 'is "Any"', 'is "object"', 'is "builtins.object"')  # as from a module's __getattr__
    assert [line for line in done.stdout.splitlines() if any(each in line for each in untyped)] == []
    assert done.returncode == 0, done.stderr
