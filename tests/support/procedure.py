"""A section of the manual, whose commands and configuration a test takes from the page.

    with Procedure("operate/tls.md", "Rotate the gossip key", tmp_path, {"NEW_KEY": key}) as page:
        page.run("keyring -install", at=server)

At the end of the block, the test must have used each command and each block of configuration in the section.
If the page shows an output below a command, the command must print it.
"""

import os
import re
import subprocess
import sys
import textwrap
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from tests.kit.processes import HTTP_PORT, AgentProcess
from tests.support.paths import ROOT
from tests.support.shown_output import PROMPT, assert_shown, commands_with_output

COMMAND = re.compile(r"(pyconsul|consul|curl|dig|echo|export|scp|ssh|systemctl|kubectl|mkdir|cp|mv|rm|chown|\.)\s+\S")
"""A code span that begins like this is a command."""
SHELL_LANGUAGES = ("", "sh", "console")
CODE = re.compile(r"^ *```(\w*)[^\n]*\n(.*?)^ *```$|`([^`]+)`|^(\d+)\. |\n\n(?=[^\s\d])", re.MULTILINE | re.DOTALL)
"""A fenced block, a code span, the number of a step, or a paragraph that ends the list of steps."""
COMMAND_SECONDS_MAX = 180
USUAL_INTERRUPTIONS = ROOT / "docs/operate/agents.md", "What programs notice"
"""The page and the heading of the section that says what any restart or outage does to programs."""


@dataclass(frozen=True)
class Code:
    kind: Literal["command", "configuration", "span"]
    step: int
    """Its number in the list of steps; 0 outside of a list."""
    text: str
    output: str = ""
    """What the page shows below a command."""


def section(page: str, heading: str) -> str:
    """The text below a heading, up to the next heading of any level."""
    lines = re.finditer(r"^ *```.*?^ *```$|^#+ ([^\n]+)$", page, re.MULTILINE | re.DOTALL)
    headings = [line for line in lines if line[1]]
    ends = [line.start() for line in headings[1:]] + [len(page)]
    found = [page[line.end() : end] for line, end in zip(headings, ends, strict=True) if line[1] == heading]
    assert len(found) == 1, f"the page has {len(found)} headings {heading!r}"
    return found[0]


def code_in(text: str) -> Iterator[Code]:
    step = 0
    for match in CODE.finditer(text):
        language, block, span, number = match.groups()
        if span:
            yield Code("command" if COMMAND.match(span) else "span", step, " ".join(span.split()))
        elif block is None:
            step = int(number or 0)
        elif language in SHELL_LANGUAGES:
            yield from (Code("command", step, *each) for each in commands_in(textwrap.dedent(block)))
        elif language != "text":
            yield Code("configuration", step, textwrap.dedent(block))


def commands_in(block: str) -> list[tuple[str, str]]:
    """Each command with its output. Only a block that begins with a prompt shows outputs."""
    if PROMPT.match(block):
        return commands_with_output(block)
    return [(line, "") for line in block.replace("\\\n", " ").splitlines() if line.strip()]


def plain(text: str) -> str:
    """On one line, without emphasis and the targets of links."""
    return " ".join(re.sub(r"\[([^]]+)\]\([^)]+\)", r"\1", text).replace("**", "").split())


class Procedure:
    """``page`` is a path below docs/. Commands run in ``folder``.

    Each method finds its code by ``words`` that it contains: in the current ``step`` if they are there, else in the
    whole section. If several match, the words must be one of them in full.
    """

    def __init__(
        self, page: str | Path, heading: str, folder: Path, placeholders: Mapping[str, object] | None = None
    ) -> None:
        self.name, self.folder = f'"{heading}" in {page}', folder
        self._page = ROOT / "docs" / page
        self.text = section(self._page.read_text(encoding="utf-8"), heading)
        self.placeholders = dict(placeholders or {})
        """What the test has in place of the page's names, addresses and paths."""
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("CONSUL_")}
        self.environment["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        self.step = 0
        self._code = list(code_in(self.text))
        self._unused = [code for code in self._code if code.kind != "span"]
        self._shell_settings: list[str] = []

    def __enter__(self) -> Procedure:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        assert kind or not self._unused, f"the test has not used this of {self.name}: {self._unused}"

    def says(self, words: str) -> None:
        """Ties an action that has no command, or a promise, to the page's words. Line breaks and links are ignored."""
        assert plain(words) in plain(self.text), f"{self.name} does not say {words!r}"

    def names_interruption(self, words: str) -> None:
        """Like ``says``, but the words may also stand in ``USUAL_INTERRUPTIONS``, if this section links there."""
        page, heading = USUAL_INTERRUPTIONS
        links = re.findall(rf"\]\(([^)#]*)#{heading.lower().replace(' ', '-')}\)", self.text)
        is_linked = any((self._page.parent / link if link else self._page).resolve() == page for link in links)
        if not is_linked or plain(words) not in plain(section(page.read_text(encoding="utf-8"), heading)):
            self.says(words)

    def configuration(self, words: str = "") -> str:
        """A fenced block of HCL or JSON."""
        return self._take("configuration", words)

    def span(self, words: str) -> str:
        """A code span that is no command, such as a setting, a path or a message."""
        return self._take("span", words)

    def command(self, words: str) -> str:
        """A command that the test runs by itself, such as that of an agent."""
        return self._take("command", words)

    def shows(self, words: str, printed: str) -> None:
        """Asserts that the page shows ``printed`` below the command. ``run`` and ``attempt`` do this by themselves."""
        command = self._find("command", words)[0]
        assert_shown(printed, self._fill(command.output), f"{command.text} of {self.name}")

    def leave_out(self, words: str, because: str) -> None:
        """For a command or a block that this test cannot run."""
        assert because
        self._take("command configuration", words)

    def attempt(self, words: str, at: AgentProcess | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a command of the page, which may fail. ``export`` and ``.`` also apply to all later commands."""
        line = self.command(words)
        done = self.shell(line, at)
        if self._find("command", words)[0].output.strip():
            self.shows(words, done.stdout + done.stderr)
        if line.startswith(("export ", ". ")):
            self._shell_settings.append(line)
        return done

    def run(self, words: str, at: AgentProcess | None = None) -> str:
        """The stdout of a command of the page, which must succeed."""
        done = self.attempt(words, at)
        assert done.returncode == 0, f"step {self.step} of {self.name}: {done}"
        return done.stdout

    def shell(self, script: str, at: AgentProcess | None = None) -> subprocess.CompletedProcess[str]:
        """Runs any script in the reader's shell. ``at``: the agent whose address and token commands use."""
        environment = dict(self.environment)
        if at:
            environment["CONSUL_HTTP_ADDR"] = f"{at.address}:{HTTP_PORT}"
            environment.setdefault("CONSUL_HTTP_TOKEN", at.token)
        return subprocess.run(
            ["bash", "-ec", "\n".join([*self._shell_settings, script])],
            cwd=self.folder,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS_MAX,
            check=False,
        )

    def _take(self, kinds: str, words: str) -> str:
        found = self._find(kinds, words)
        self._unused = [code for code in self._unused if code not in found]
        return self._fill(found[0].text)

    def _find(self, kinds: str, words: str) -> list[Code]:
        found = [code for code in self._code if code.kind in kinds.split() and words in code.text]
        found = [code for code in found if code.step == self.step] or found
        found = [code for code in found if code.text == words] or found
        texts = {code.text for code in found}
        assert len(texts) == 1, f"{words!r} must match one {kinds} of {self.name}, but matches {sorted(texts)}"
        return found

    def _fill(self, text: str) -> str:
        """Replaces whole words only: the placeholder ID is not in ``SecretID``, nor 10.0.0.1 in 10.0.0.12."""
        if not self.placeholders:
            return text
        names = "|".join(map(re.escape, sorted(self.placeholders, key=len, reverse=True)))
        return re.sub(rf"(?<!\w)(?:{names})(?!\w)", lambda match: str(self.placeholders[match[0]]), text)
