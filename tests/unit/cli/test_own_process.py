"""The caller's environment, from the copy that the one file hands over."""

import base64
import os
import sys

import pytest

from pyconsul_cli.own_process import restore_environment


@pytest.mark.parametrize(
    ("block", "expected"),
    [
        (b"", {}),
        (b"a.b=\xff=\n\0empty=\0PWD=/given\0", {b"a.b": b"\xff=\n", b"empty": b"", b"PWD": b"/given"}),
        (b"twice=1\0twice=2\0no value\0=no name\0", {b"twice": b"1"}),
    ],
)
def test_environment_is_restored_exactly_from_the_launchers_encoded_copy(
    monkeypatch: pytest.MonkeyPatch, block: bytes, expected: dict[bytes, bytes]
) -> None:
    copy = base64.b64encode(block).decode()
    parts = {f"PYCONSUL_ENVIRON_{n}": copy[at : at + 8] for n, at in enumerate(range(0, len(copy), 8))}
    left = {b"PWD": b"/shell", b"SHLVL": b"1", **{name.encode(): part.encode() for name, part in parts.items()}}
    with monkeypatch.context() as patch:
        patch.setattr(sys, "_xoptions", {"pyconsul_environ": str(len(parts))})
        patch.setattr(os, "environ", parts)
        patch.setattr(os, "environb", left)
        restore_environment()
    assert left == expected
