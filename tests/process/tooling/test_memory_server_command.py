"""The server in memory as a program."""

import re
import subprocess
import sys

from tests.unit.testing.harness import assert_limit_of_ten_bytes


def test_the_program_serves_with_the_settings_that_it_is_given():
    settings = '{"limits": {"kv_max_value_size": 10}}'
    command = [sys.executable, "-m", "pyconsul.testing.local_backend", "--port", "0", "--settings", settings]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as server:
        try:
            said = server.stderr.readline()
            port = re.search(r"port=(\d+)", said)
            assert port, said
            assert_limit_of_ten_bytes(f"127.0.0.1:{port[1]}")
        finally:
            server.kill()
