"""The server in memory as a program."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from tests.unit.testing.harness import assert_limit_of_ten_bytes


@pytest.mark.parametrize("settings", ['{"kv_max_value_size": 10}', '{"limits": {"kv_max_value_size": 10}}'])
def test_the_program_serves_with_the_settings_that_it_is_given(settings):
    command = [sys.executable, "-m", "pyconsul.testing.local_backend", "--port", "0", "--settings", settings]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as server:
        try:
            said = server.stderr.readline()
            port = re.search(r"port=(\d+)", said)
            assert port, said
            assert_limit_of_ten_bytes(f"127.0.0.1:{port[1]}")
        finally:
            server.kill()
