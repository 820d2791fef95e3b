"""Follows a tutorial from top to bottom as a reader would, and compares each output with the page.

The first line of a fenced block says what the reader does with it:

- ``console``: types each command into one shell. The lines below a command are its output.
- ``console background``: starts the command in a terminal of its own, and waits for the output below it. The command
  runs until the end of the page.
- ``python``: types the code line by line into one interactive interpreter, and presses Enter once more. As in Python's
  basic REPL, an indented block ends at an empty line and only there, and results are echoed. The code must print what
  the next block shows if that is ``text output``, and else nothing.
- any language with ``title="NAME"``: saves the block as that file.

Other blocks are not run. ``shown_output.is_shown`` says how outputs are compared.
"""

import codeop
import io
import os
import re
import signal
import subprocess
import sys
import textwrap
from collections.abc import Sequence
from contextlib import ExitStack, redirect_stdout, suppress
from dataclasses import dataclass
from pathlib import Path
from types import CodeType

import pyconsul
from pyconsul.testing.processes import wait_for
from tests.support.shown_output import assert_shown, commands_with_output, wait_until_shown

BLOCK = re.compile(r"^( *)```([^\n]*)\n(.*?)^\1```$", re.DOTALL | re.MULTILINE)
FILE_NAME = re.compile(r'title="([^"]+)"')
END_OF_OUTPUT = "exit status of the reader's command:"
STOP_SECONDS = 30


@dataclass(frozen=True)
class Block:
    kind: str
    """The words behind the opening fence."""
    text: str
    lines_before: int


def blocks_in(page: str) -> list[Block]:
    return [
        Block(found[2], textwrap.dedent(found[3]), page.count("\n", 0, found.start(3)))
        for found in BLOCK.finditer(page)
    ]


def has_examples(page: str) -> bool:
    return any(block.kind in ("console", "console background", "python") for block in blocks_in(page))


class Reader:
    """A reader's shell and Python interpreter. Use it as a context manager, which ends all that the page started.

    Files are saved and commands run in the current directory. ``network`` are words before each process, such as
    ``nsenter``. ``agent_flags`` are added to a ``pyconsul agent`` in the background, to give it an address of its own,
    unless the command has a ``-bind``.
    """

    def __init__(self, network: Sequence[str] = (), agent_flags: str = "") -> None:
        self._network, self._agent_flags = network, agent_flags
        self._environment = os.environ | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
        self._python_names: dict[str, object] = {"__name__": "__main__"}
        self._started = ExitStack()

    def __enter__(self) -> Reader:
        self._shell = self._start(["bash", "-o", "pipefail"], subprocess.PIPE, subprocess.PIPE)
        return self

    def __exit__(self, *_: object) -> None:
        self._started.close()

    def follow(self, page: str, name: str) -> None:
        """Does what the text ``page`` says. ``name`` is its path, for failures."""
        blocks = blocks_in(page)
        for block, before, after in zip(blocks, [None, *blocks], [*blocks[1:], None], strict=False):
            place = f"{name}:{block.lines_before}"
            if file := FILE_NAME.search(block.kind):
                Path(file[1]).parent.mkdir(parents=True, exist_ok=True)
                Path(file[1]).write_text(block.text, encoding="utf-8")
            elif block.kind == "python":
                shown = after.text if after and after.kind == "text output" else ""
                assert_shown(self._run_python(block, name), shown, place)
            elif block.kind == "text output":
                assert before and before.kind == "python", f"{place}: no example prints this output"
            elif block.kind in ("console", "console background"):
                commands = commands_with_output(block.text)
                assert commands, f"{place}: no command has a prompt"
                for command, shown in commands:
                    (self._type if block.kind == "console" else self._start_in_background)(command, shown, place)

    def _run_python(self, block: Block, name: str) -> str:
        statements = _interactive_statements(block, name)
        with redirect_stdout(io.StringIO()) as printed:
            for statement in statements:
                exec(statement, self._python_names)
        return printed.getvalue()

    def _type(self, command: str, shown: str, place: str) -> None:
        """A command may fail only if the page shows its message."""
        assert self._shell.stdin and self._shell.stdout
        self._shell.stdin.write(f'{{ {command}\n}} </dev/null; printf "\\n%s %d\\n" "{END_OF_OUTPUT}" $?\n')
        self._shell.stdin.flush()
        printed = ""
        while not (line := self._shell.stdout.readline()).startswith(END_OF_OUTPUT):
            assert line, f"{place}: the shell has ended at {command}\n{printed}"
            printed += line
        assert_shown(printed, shown, f"{place}: {command}")
        assert line.split()[-1] == "0" or shown.replace("…", "").strip(), f"{place}: {command} fails\n{printed}"

    def _start_in_background(self, command: str, shown: str, place: str) -> None:
        is_local_agent = command.startswith("pyconsul agent ") and " -bind=" not in command
        if is_local_agent:
            command += f" {self._agent_flags}"
        log = Path(f"terminal-{place.rpartition(':')[2]}.log")
        with log.open("w") as file:
            self._start(["bash", "-c", f"exec {command}"], subprocess.DEVNULL, file.fileno())
        wait_until_shown(log, f"{shown}\n…", f"{place}: {command}")
        if is_local_agent:  # A session fails in the first milliseconds, before any person could have typed a command.
            with pyconsul.Client() as client:
                wait_for(
                    "the agent's node is in the catalog", lambda: client.request("GET", "/v1/catalog/nodes").json()
                )

    def _start(self, words: list[str], stdin: int, stdout: int) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            [*self._network, *words],
            stdin=stdin,
            stdout=stdout,
            stderr=subprocess.STDOUT,
            env=self._environment,
            encoding="utf-8",
            start_new_session=True,
        )
        self._started.enter_context(process)
        self._started.callback(_stop, process)
        return process


def _interactive_statements(block: Block, name: str) -> list[CodeType]:
    """Compiles a block as an interactive interpreter does: each statement as soon as its lines are complete."""
    statements: list[CodeType] = []
    pending: list[str] = []
    for number, line in enumerate([*block.text.splitlines(), ""], block.lines_before + 1):
        pending.append(line)
        padding = "\n" * (number - len(pending))  # Tracebacks then have the page's line numbers.
        try:
            statement = codeop.compile_command(padding + "\n".join(pending), name)
        except SyntaxError as error:
            raise AssertionError(f"{name}:{number}: an interactive interpreter refuses this: {error.msg}") from error
        if statement:
            statements.append(statement)
            pending.clear()
    assert not pending, f"{name}:{block.lines_before}: the last statement is incomplete"
    return statements


def _stop(process: subprocess.Popen[str]) -> None:
    """Ends a process together with its children, by force if it does not stop in time."""
    try:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGTERM)
        process.wait(STOP_SECONDS)
    finally:
        with suppress(ProcessLookupError, PermissionError):  # macOS refuses a signal to a group of zombies
            os.killpg(process.pid, signal.SIGKILL)
