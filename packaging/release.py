"""Makes a release of what is committed: `python3 dev.py release VERSION`. Nothing leaves this machine.

Everything happens in a checkout of its own. Only when all steps have succeeded does this repository get a tag and two
commits: the release, and the beginning of the next version. The files for users are in dist/VERSION.
"""

import argparse
import datetime
import hashlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import tomllib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
VERSION_FILE = Path("pyconsul/version.py")
FORMAT_FILE = Path("pyconsul/formats.py")
CHANGELOG = Path("CHANGELOG.md")
RELEASES = Path("tests/releases/releases.toml")
LOGS, INTERFACES = "tests.releases.logs", "tests.releases.interfaces"
"""They write what tests keep of a release."""

VERSION = re.compile(r'(?<=^VERSION = ")[^"]*', re.MULTILINE)
FORMAT = re.compile(r"(?<=^FORMAT = )\d+", re.MULTILINE)
HEADING = re.compile(r"^## \[(?P<version>[^]]+)\] - (?P<date>.+)\n", re.MULTILINE)
UNRELEASED = "unreleased"

STEPS = {
    "fetch": ".ci/run fetch",
    "ready": "dev.py ready",
    "check": ".ci/run check",
    "test": ".ci/run --no-retry default",
    "slow": ".ci/run --no-retry go-client simulations installation slow",
    "bare-machine": ".ci/bare-machine",
    "explore": ".ci/explore",
    "wheel": "dev.py wheel",
    "bundle": "dev.py bundle",
    "deb": "dev.py deb",
    "rpm": "dev.py rpm",
    "image": "dev.py image",
}
"""What is run, in this order: a script of .ci by itself, all else by Python. Files for users go to dist."""


class Stop(Exception):
    """There will be no release. The text says why."""


def git(*arguments: str, folder: Path = ROOT) -> str:
    """What the command prints. Raises Stop with its error."""
    done = subprocess.run(["git", *arguments], cwd=folder, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Stop(f"git {arguments[0]}: {done.stderr.strip()}")
    return done.stdout.rstrip("\n")


def numbers(version: str) -> tuple[int, ...]:
    if re.fullmatch(r"\d+\.\d+\.\d+", version) is None:
        raise Stop(f"{version!r} is no version: give three numbers, such as 0.2.0")
    return tuple(map(int, version.split(".")))


def notes(changelog: str) -> str:
    """The text of the newest section, which must be unreleased."""
    headings = list(HEADING.finditer(changelog))
    if not headings or headings[0]["date"] != UNRELEASED:
        raise Stop(f"{CHANGELOG} does not begin with a section like `## [0.2.0] - {UNRELEASED}`")
    text = changelog[headings[0].end() : headings[1].start() if len(headings) > 1 else None].strip()
    if not re.search(r"^- ", text, re.MULTILINE):
        raise Stop(f"{CHANGELOG} lists no changes in its section [{headings[0]['version']}]")
    return text


def check(version: str) -> str:
    """Raises Stop if this cannot become the release. Returns its notes."""
    for release in tomllib.loads((ROOT / RELEASES).read_text())["release"]:
        if numbers(release["version"]) >= numbers(version):
            raise Stop(f"{release['version']} is released already: a new version needs a larger number than {version}")
    if git("tag", "--list", f"v{version}"):
        raise Stop(f"there is a tag v{version} already")
    if changed := git("status", "--porcelain"):
        raise Stop(f"there are changes that are not committed:\n{changed}")
    git("symbolic-ref", "HEAD")  # the commits need a branch
    return notes((ROOT / CHANGELOG).read_text())


@contextmanager
def checkout() -> Iterator[Path]:
    """Another folder with the last commit of this repository."""
    with tempfile.TemporaryDirectory(prefix="pyconsul-release-") as name:
        folder = Path(name) / "pyconsul"
        git("worktree", "add", "--quiet", "--detach", str(folder))
        try:
            yield folder
        finally:
            git("worktree", "remove", "--force", str(folder))


def replace(path: Path, pattern: re.Pattern[str], new: str | Callable[[re.Match[str]], str]) -> None:
    text, count = pattern.subn(new, path.read_text(), count=1)
    if count == 0:
        raise Stop(f"{path.name} has nothing like {pattern.pattern}")
    path.write_text(text)


def commit(folder: Path, message: str) -> str:
    git("commit", "--quiet", "--all", "--message", message, folder=folder)
    return git("rev-parse", "HEAD", folder=folder)


def commit_release(folder: Path, version: str) -> str:
    today = datetime.datetime.now(datetime.UTC).date()
    replace(folder / VERSION_FILE, VERSION, version)
    replace(folder / CHANGELOG, HEADING, f"## [{version}] - {today}\n")
    return commit(folder, f"Release {version}")


def begin_next(folder: Path, version: str) -> str:
    """From the next change on, the program tells another version, and tests compare it with this release."""
    major, minor, _ = numbers(version)
    following = f"{major}.{minor + 1}.0"
    found = FORMAT.search((folder / FORMAT_FILE).read_text())
    if found is None:
        raise Stop(f"{FORMAT_FILE} does not tell the data format")
    with (folder / RELEASES).open("a") as file:
        file.write(f'\n[[release]]\nversion = "{version}"\nname = "v{version}"\nformat = {found[0]}\n')
    python = folder / ".venv" / "bin" / "python"  # has pytest, which the interfaces import
    run(
        {"logs": f"-m {LOGS} v{version}", "interfaces": f"-m {INTERFACES}"},
        folder,
        str(python) if python.exists() else sys.executable,
    )
    git("add", str(RELEASES.parent), folder=folder)
    replace(folder / VERSION_FILE, VERSION, following)
    replace(folder / CHANGELOG, HEADING, lambda heading: f"## [{following}] - {UNRELEASED}\n\n{heading[0]}")
    return commit(folder, f"Begin {following}")


def run(steps: dict[str, str], folder: Path, python: str = sys.executable) -> None:
    for name, command in steps.items():
        print(f"--- {name}: {command or 'left out'}", flush=True)
        if command:
            words = shlex.split(command) if command.startswith(".ci/") else [python, *shlex.split(command)]
            code = subprocess.run(words, cwd=folder, check=False).returncode
            if code != 0:
                raise Stop(f"the step {name} has failed with {code}")


def collect(source: Path, target: Path, text: str) -> None:
    """The files for users, the notes, and the checksums of both."""
    shutil.rmtree(target, ignore_errors=True)
    target.mkdir(parents=True)
    (target / "notes.md").write_text(f"{text}\n")
    for path in sorted(source.glob("*")) if source.exists() else ():
        if path.is_file():
            shutil.copy2(path, target)
    files = sorted(target.iterdir())
    sums = [f"{hashlib.sha256(file.read_bytes()).hexdigest()}  {file.name}\n" for file in files]
    (target / "SHA256SUMS").write_text("".join(sums))


def publish(version: str, text: str, released: str, last: str) -> None:
    """Brings the commits into this repository."""
    tag = f"v{version}"
    git("tag", "--annotate", "--cleanup=verbatim", "--message", f"pyconsul {version}\n\n{text}", tag, released)
    try:
        git("merge", "--quiet", "--ff-only", last)
    except Stop:  # somebody has committed meanwhile
        git("tag", "--delete", tag)
        shutil.rmtree(ROOT / "dist" / version)
        raise


def release(version: str, steps: dict[str, str], dry_run: bool) -> None:
    """Raises Stop, and has changed nothing then."""
    text = check(version)
    if dry_run:
        print(f"{version} could be released, with these notes, after these steps:\n\n{text}\n")
        print(*(f"{name}: {command or 'left out'}" for name, command in steps.items()), sep="\n")
        return
    with checkout() as folder:
        released = commit_release(folder, version)
        run(steps, folder)
        if changed := git("status", "--porcelain", folder=folder):
            raise Stop(f"the steps have changed files:\n{changed}")
        last = begin_next(folder, version)
        collect(folder / "dist", ROOT / "dist" / version, text)
        publish(version, text, released, last)
    print(f"{version} is released: the tag v{version}, and the files in dist/{version}. Nothing has been uploaded.")


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="dev.py release", description=__doc__.splitlines()[0])
    parser.add_argument("version", help="three numbers, such as 0.2.0")
    parser.add_argument("--dry-run", action="store_true", help="only tell whether it could be made, and how")
    parser.add_argument(
        "--step",
        action="append",
        default=[],
        metavar="NAME=COMMAND",
        help=f"another command for Python in place of a step, or none to leave it out: {', '.join(STEPS)}",
    )
    given = parser.parse_args(arguments)
    steps = dict(STEPS)
    for text in given.step:
        name, equals, command = text.partition("=")
        if name not in STEPS or not equals:
            parser.error(f"--step={text}: say NAME=COMMAND with one of {', '.join(STEPS)}")
        steps[name] = command
    try:
        release(given.version, steps, given.dry_run)
    except Stop as stop:
        print(f"No release: {stop}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
