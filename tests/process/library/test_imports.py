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


def test_the_signatures_and_type_hints_of_all_public_names_can_be_read() -> None:
    code = """
import inspect, pydoc, typing, pyconsul
assert "class AsyncClient" in pydoc.plain(pydoc.render_doc(pyconsul))
client = pyconsul.Client()
for owner in (pyconsul, pyconsul.testing, client, client.kv, client.services, client.acl):
    for name in getattr(owner, "__all__", dir(owner)):
        if not callable(value := getattr(owner, name)):
            continue
        methods = inspect.getmembers(value, inspect.isfunction) if inspect.isclass(value) else [(name, value)]
        for name, method in methods:
            if name == "__init__" or not name.startswith("_"):
                print(method.__qualname__, inspect.signature(method), typing.get_type_hints(method))
"""
    assert "key: str, value: bytes | str" in subprocess.check_output([sys.executable, "-c", code], text=True)


def test_threads_can_use_the_lazily_imported_names_for_the_first_time_at_once() -> None:
    code = """
import pyconsul, threading
from concurrent.futures import ThreadPoolExecutor
names = 2 * [name for name in pyconsul.__all__ if name != "Server"]
start = threading.Barrier(len(names))
with ThreadPoolExecutor(len(names)) as pool:
    found = list(pool.map(lambda name: (start.wait(), getattr(pyconsul, name))[1], names))
assert found == [getattr(pyconsul, name) for name in names]
"""
    subprocess.run([sys.executable, "-c", code], check=True, timeout=60)


def test_a_pytest_run_that_uses_no_fixture_loads_nothing_of_the_server(tmp_path) -> None:
    (tmp_path / "test_other_project.py").write_text(
        "import sys\n"
        "def test_modules():\n"
        "    assert 'pyconsul.testing.plugin' in sys.modules and 'pyconsul.api' not in sys.modules\n"
    )
    subprocess.run([sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider"], cwd=tmp_path, check=True)
