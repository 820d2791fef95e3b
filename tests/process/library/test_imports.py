"""What modules import in a fresh interpreter."""

import subprocess
import sys


def test_the_flag_parser_imports_no_heavy_modules() -> None:
    code = "import sys, pyconsul.codec.go_flags; print(' '.join(sys.modules))"
    done = subprocess.run([sys.executable, "-S", "-c", code], capture_output=True, text=True, check=True)
    loaded = set(done.stdout.split())
    assert not loaded & {"re", "typing", "dataclasses", "enum", "asyncio", "aiohttp", "msgspec", "json", "inspect"}


def test_the_clients_load_nothing_of_the_server() -> None:
    code = """
import sys, pyconsul
for name in set(pyconsul.__all__) - {"Server"}:
    getattr(pyconsul, name)
pyconsul.Client()
print(*sys.modules)
pyconsul.AsyncClient()
print(*sys.modules)
"""
    output = subprocess.check_output([sys.executable, "-c", code], text=True)
    blocking, both = (set(line.split()) for line in output.splitlines())
    assert not blocking & {"asyncio", "aiohttp"}
    assert not both & {"cryptography", "re2", "h2", "hpack", "msgpack", "msgspec", "jwt", "sortedcontainers", "uvloop"}
    assert not both & {f"pyconsul.{name}" for name in ("agent", "api", "server", "state", "raft", "gossip", "config")}
