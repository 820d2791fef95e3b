"""Runs tests with the lowest version that pyproject.toml allows of each run-time dependency. Arguments go to pytest.

It needs the oldest Python that the project supports, since old packages are not built for new ones.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent

TOOL_EXTRAS = ("test", "compat-test", "ui-test", "site", "bundle")
"""Users run the product with all other extras."""
MOCKS = ("moto[s3]",)

TESTS = {
    "aiohttp": "tests/unit/client tests/unit/local",
    "boto3": "tests/process/auto_join tests/unit/cli/test_backups.py",
    "cryptography": "tests/unit/server/test_ca.py tests/unit/cli/test_secure.py tests/unit/gossip",
    "google-re2": "tests/unit/codec/test_pattern.py tests/unit/codec/test_filters.py",
    "h2": "tests/unit/local",
    "hpack": "tests/unit/rpc/wire",
    "msgpack": "tests/unit/gossip",
    "msgspec": "tests/unit/model tests/unit/config tests/unit/api/test_handlers.py tests/unit/server/test_old_data.py",
    "pyjwt": "tests/unit/api/test_logins.py",
    "pyroute2": "tests/unit/docker_network tests/process/docker/test_network_plugin.py",
    "python-dotenv": "tests/unit/cli/test_kv_sync_files.py",
    "pyyaml": "tests/process/auto_join tests/unit/cli/test_kv_sync_files.py",
    "sortedcontainers": "tests/unit/state/test_sorted_map.py tests/unit/state/test_kv_model.py",
    "uvloop": "tests/process/security/test_https.py",
}
"""What exercises each dependency."""

_REQUIREMENT = re.compile(r"(?P<name>[\w.-]+)>=(?P<lowest>[\d.]+)(?:,<[\d.]+)?(?P<marker>;.*)?")


def lowest_versions(project: dict[str, Any]) -> dict[str, str]:
    """By name, a requirement for exactly the lower bound. Raises ValueError if there is none, or two."""
    extras = [each for name, each in project["optional-dependencies"].items() if name not in TOOL_EXTRAS]
    pins: dict[str, str] = {}
    for requirement in (each for group in (project["dependencies"], *extras) for each in group):
        found = _REQUIREMENT.fullmatch(requirement)
        if found is None:
            raise ValueError(f"{requirement} has no lower bound: write NAME>=VERSION")
        pin = f"{found['name']}=={found['lowest']}{found['marker'] or ''}"
        if pins.setdefault(found["name"], pin) != pin:
            raise ValueError(f"{found['name']} has two lower bounds: give it the same one everywhere")
    return pins


def main(arguments: list[str]) -> int:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    pins = lowest_versions(project)
    oldest = f"python{project['requires-python'].removeprefix('>=')}"
    if shutil.which(oldest) is None:
        sys.exit(f"The lowest versions need {oldest} in PATH.")
    tests = dict.fromkeys(path for name in pins for path in TESTS[name].split())
    with tempfile.TemporaryDirectory(prefix="pyconsul-lowest-") as folder:
        python = f"{folder}/bin/python"
        install = [python, "-m", "pip", "install", "--quiet", "--prefer-binary", "--editable", ".[test]"]
        for command in (
            [oldest, "-m", "venv", folder],
            [*install, *MOCKS, *pins.values()],
            [python, "-m", "pytest", "-q", "-ra", "-m", "not soak", "-p", "no:cacheprovider", *tests, *arguments],
        ):
            print("+", *command, flush=True)
            if code := subprocess.run(command, cwd=ROOT, check=False).returncode:
                return code
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
