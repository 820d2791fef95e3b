"""The agent's log: lines, levels, files, watchers."""

import io
import json
import logging
import re
import stat
import syslog
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pyconsul.config.sections import LogConfig
from pyconsul.errors import ConfigError
from pyconsul.logs import agent_log as agent_logging
from pyconsul.logs.agent_log import MONITOR_LINES_MAX, AgentLog
from pyconsul.logs.log_file import LogFile
from pyconsul.logs.log_lines import TRACE, json_line, level_name, parse_level, text_line
from pyconsul.system.clock import GRACE_SECONDS
from pyconsul.system.retry import RetryPolicy
from tests.support.set_clock import SetClock

ROOT = "agent-under-test"


def log_config(**changed: Any) -> LogConfig:
    values: dict[str, Any] = {
        "level": "info",
        "json": False,
        "file": "",
        "rotate_bytes": 0,
        "rotate_seconds": 0.0,
        "rotate_max_files": 0,
        "syslog": False,
        "syslog_facility": "LOCAL0",
    }
    return LogConfig(**(values | changed))


@pytest.fixture
def logs() -> Iterator[Callable[..., tuple[AgentLog, io.BytesIO]]]:
    made = []

    def make(**changed: Any) -> tuple[AgentLog, io.BytesIO]:
        output = io.BytesIO()
        made.append(AgentLog(log_config(**changed), output, root=ROOT))
        return made[-1], output

    yield make
    for one in made:
        one.stop()


def record(message: str, level: int = logging.INFO, pairs: dict[str, object] | None = None) -> logging.LogRecord:
    made = logging.getLogger("agent.server").makeRecord(
        "agent.server", level, "", 0, message, (), None, extra={"pairs": pairs} if pairs else None
    )
    made.created = 1795426037.289123
    return made


def test_a_text_line_has_the_format_of_consul() -> None:
    pairs: dict[str, object] = {
        "address": "127.0.0.51:8600",
        "error": None,
        "on": True,
        "to": ["a"],
        "both": ["a", "b"],
    }
    line = text_line(record("Started", pairs=pairs))
    assert re.fullmatch(
        r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.289(Z|[+-]\d{4}) \[INFO\]  agent\.server: Started: "
        r'address=127\.0\.0\.51:8600 error=<nil> on=true to=\[a\] both="\[a b\]"',
        line,
    )


def test_level_tags_are_padded_to_seven_characters() -> None:
    shown = [text_line(record("x", level)).split(" ", 1)[1] for level in (TRACE, 10, 20, 30, 40, 50)]
    assert shown == [
        "[TRACE] agent.server: x",
        "[DEBUG] agent.server: x",
        "[INFO]  agent.server: x",
        "[WARN]  agent.server: x",
        "[ERROR] agent.server: x",
        "[ERROR] agent.server: x",
    ]


@pytest.mark.parametrize(
    ("value", "shown"),
    [
        ('a "x"', r' error="a \"x\"" next=1'),
        ("a\x1b[2K\r\0\x85\u2028\u202eü", r' error="a\x1b[2K\r\x00\u0085\u2028\u202eü" next=1'),
        ('1 error:\n\t* "x"\n', '\n  error=\n  | 1 error:\n  | \\t* "x"\n   next=1'),
    ],
)
def test_values_are_escaped_as_by_consul(value, shown):
    assert text_line(record("no", pairs={"error": value, "next": 1})).endswith(f"agent.server: no:{shown}")


@pytest.mark.parametrize("line_of", [text_line, json_line])
def test_long_log_messages_and_values_are_truncated_with_their_length(line_of):
    text = "://a:" * 100_000 + "@"
    line = line_of(record(text, pairs={"one": text, "list": [text], "error": ValueError(text), "short": "x" * 8192}))
    assert line.count("… (500,001 characters)") == 4 and "x" * 8192 in line
    assert len(line) < 50_000


def test_no_logged_text_can_inject_a_line():
    text = "a\nforged\rforged\x1b[2K\x7f\x85forged\u2028forged\u202e\U000e0001"
    made = record(text, pairs={"one": text, "list": [text]})
    made.exc_info = (ValueError, ValueError(text), None)
    first, *more = text_line(made).split("\n")
    assert first.isprintable() and all(line.isprintable() and line.startswith("  ") for line in more)
    assert json_line(made).isprintable()
    assert json.loads(json_line(made))["one"] == text


def test_a_logged_exception_has_its_traceback_in_text_and_json_output() -> None:
    try:
        raise ValueError("boom")
    except ValueError as error:
        made = record("failed")
        made.exc_info = (ValueError, error, error.__traceback__)
    assert text_line(made).endswith("ValueError: boom")
    assert "boom" in json.loads(json_line(made))["stacktrace"]


def test_json_log_line_has_sorted_keys_and_a_timestamp_in_microseconds() -> None:
    line = json_line(record("a <b> & c", logging.WARNING, {"z": 1, "list": ["a"], "path": Path("/x")}))
    assert "\\u003cb\\u003e \\u0026" in line
    fields = json.loads(line)
    assert list(fields) == ["@level", "@message", "@module", "@timestamp", "list", "path", "z"]
    assert fields["@level"] == "warn"
    assert fields["@message"] == "a <b> & c"
    assert fields["z"] == 1 and fields["path"] == "/x"
    assert re.fullmatch(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{6}(Z|[+-]\d\d:\d\d)", fields["@timestamp"])


def test_level_names_are_parsed_in_any_case() -> None:
    assert parse_level("Err") == parse_level("ERROR") == logging.ERROR
    assert parse_level("loud") is None
    assert level_name(TRACE) == "TRACE"


def test_lines_are_buffered_until_the_log_starts_and_lower_levels_are_dropped(
    logs: Callable[..., tuple[AgentLog, io.BytesIO]],
) -> None:
    one, output = logs()
    logger = logging.getLogger(f"{ROOT}.http")
    logger.info("first")
    logger.debug("never")
    assert output.getvalue() == b""
    one.start()
    logger.warning("second %s", 2)
    one.stop()
    lines = output.getvalue().decode().splitlines()
    assert [line.split(" ", 1)[1] for line in lines] == [
        f"[INFO]  {ROOT}.http: first",
        f"[WARN]  {ROOT}.http: second 2",
    ]


def test_invalid_log_level_is_refused_at_startup_and_ignored_on_reload(
    logs: Callable[..., tuple[AgentLog, io.BytesIO]],
) -> None:
    with pytest.raises(ConfigError) as caught:
        logs(level="loud")
    assert str(caught.value) == ("Invalid log level: loud. Valid log levels are: [TRACE DEBUG INFO WARN ERR ERROR]")
    one, _ = logs()
    assert not one.set_level("loud")
    assert one.level == logging.INFO
    assert one.set_level("trace")
    assert logging.getLogger(ROOT).isEnabledFor(TRACE)


def test_log_monitor_gets_lines_below_the_configured_log_level(
    logs: Callable[..., tuple[AgentLog, io.BytesIO]],
) -> None:
    one, output = logs(level="warn")
    logger = logging.getLogger(ROOT)
    woken: list[int] = []
    watcher = one.watch(logging.DEBUG, lambda: woken.append(1))
    as_json = one.watch(logging.ERROR, lambda: None, as_json=True)
    logger.debug("seen")
    logger.error("both")
    assert [line.split(": ")[1] for line in watcher.take()] == ["seen", "both"]
    assert [json.loads(line)["@message"] for line in as_json.take()] == ["both"]
    assert watcher.take() == [] and len(woken) == 2
    one.unwatch(watcher)
    logger.debug("unseen")
    assert watcher.take() == []
    assert not logger.isEnabledFor(logging.DEBUG)
    one.stop()
    assert b"seen" not in output.getvalue()


def test_slow_log_monitor_loses_the_oldest_lines(logs: Callable[..., tuple[AgentLog, io.BytesIO]]) -> None:
    one, _ = logs()
    watcher = one.watch(logging.INFO, lambda: None)
    for number in range(MONITOR_LINES_MAX + 3):
        logging.getLogger(ROOT).info("n%d", number)
    lines = watcher.take()
    assert len(lines) == MONITOR_LINES_MAX and watcher.dropped == 3
    assert lines[0].endswith(" n3")


class Stuck(io.BytesIO):
    """An output that takes nothing until told to."""

    def __init__(self) -> None:
        super().__init__()
        self.entered = threading.Event()
        self.go_on = threading.Event()

    def write(self, data: Any) -> int:
        self.entered.set()
        assert self.go_on.wait(30), "nobody let the output go on"
        return super().write(data)


def test_blocked_output_does_not_block_logging_and_dropped_lines_are_counted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(agent_logging, "QUEUED_LINES_MAX", 3)
    output = Stuck()
    one = AgentLog(log_config(), output, root=ROOT)
    try:
        one.start()
        logger = logging.getLogger(ROOT)
        logger.info("in the writer's hands")
        assert output.entered.wait(30), "the writer did not begin"
        for number in range(5):
            logger.info("n%d", number)
    finally:
        output.go_on.set()
        one.stop()
    text = output.getvalue().decode()
    assert " n2\n" in text and " n3\n" not in text
    assert "Log lines dropped: count=2" in text


def test_log_file_is_still_written_when_stdout_is_closed(
    logs: Callable[..., tuple[AgentLog, io.BytesIO]], tmp_path: Path
) -> None:
    one, output = logs(file=f"{tmp_path}/x.log")
    output.close()
    logging.getLogger(ROOT).info("to the file only")
    one.stop()
    (file,) = tmp_path.iterdir()
    assert "to the file only" in file.read_text()


@pytest.mark.parametrize(("connected", "prefixes"), [(True, ["<4>", "<4>", "<3>"]), (False, ["", "", ""])])
def test_the_journal_gets_a_priority_on_each_line(
    connected: bool, prefixes: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Systemd names the file that is connected to the journal."""
    path = tmp_path / "stdout"
    with path.open("wb") as output:
        status = (path if connected else tmp_path).stat()
        monkeypatch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino}")
        one = AgentLog(log_config(), output, root=ROOT)
        one.start()
        logging.getLogger(ROOT).warning("two\nlines")
        logging.getLogger(ROOT).error("bad")
        one.stop()
    assert re.findall("(?m)^(<.>|)", path.read_text())[:-1] == prefixes


def test_log_file_gets_the_same_lines_as_stdout(
    logs: Callable[..., tuple[AgentLog, io.BytesIO]], tmp_path: Path
) -> None:
    one, output = logs(file=f"{tmp_path}/")
    one.start()
    logging.getLogger(ROOT).info("hello")
    one.stop()
    (file,) = tmp_path.iterdir()
    assert re.fullmatch(r"consul-\d{19}\.log", file.name)
    assert stat.S_IMODE(file.stat().st_mode) & ~0o640 == 0
    assert file.read_bytes() == output.getvalue()


def test_log_file_that_cannot_be_created_raises_a_config_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigError) as caught:
        AgentLog(log_config(file=f"{tmp_path}/nosuch/x.log"), io.BytesIO(), root=ROOT)
    assert re.fullmatch(
        rf"Failed to setup logging: open {tmp_path}/nosuch/x-\d+\.log: no such file or directory", str(caught.value)
    )


def test_log_file_write_failure_is_reported_once_and_later_writes_are_still_tried(
    logs: Callable[..., tuple[AgentLog, io.BytesIO]], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    failures = [True, True, False, False]  # the last batch is preceded by the count of the lost lines

    def write(self: LogFile, data: bytes) -> None:
        if failures.pop(0):
            raise OSError(28, "No space left on device")

    monkeypatch.setattr(LogFile, "write", write)
    one, output = logs(file=f"{tmp_path}/x.log")
    for text in ("a", "b", "c"):
        one._write([(logging.INFO, text)])
    assert output.getvalue().count(b"Log file cannot be written: error=") == 1
    assert failures == []


def test_unknown_syslog_facility_is_refused() -> None:
    with pytest.raises(ConfigError, match="invalid syslog facility: nosuch"):
        AgentLog(log_config(syslog=True, syslog_facility="nosuch"), io.BytesIO(), root=ROOT)


@pytest.mark.parametrize(
    ("level", "expected"),
    [
        ("TRACE", syslog.LOG_DEBUG),
        ("DEBUG", syslog.LOG_INFO),
        ("INFO", syslog.LOG_NOTICE),
        ("WARN", syslog.LOG_WARNING),
        ("ERROR", syslog.LOG_ERR),
    ],
)
def test_log_line_is_sent_to_syslog_with_consuls_priority_and_the_configured_facility(
    monkeypatch: pytest.MonkeyPatch, level: str, expected: int
) -> None:
    sent: list[tuple[int, str]] = []
    monkeypatch.setattr(syslog, "syslog", lambda priority, line: sent.append((priority, line)))
    one = AgentLog(log_config(syslog=True, level=level), io.BytesIO(), root=ROOT)
    logging.getLogger(ROOT).log(logging.getLevelNamesMapping()[level], "bad")
    one.stop()
    ((priority, line),) = sent
    assert priority == expected | syslog.LOG_LOCAL0
    assert line.endswith(": bad")


def test_the_log_file_is_rotated_by_size_and_by_age(tmp_path: Path) -> None:
    clock = SetClock(1795426244.5)
    file = LogFile(f"{tmp_path}/my.txt", clock, max_bytes=10, max_seconds=60)
    for _ in range(3):
        file.write(b"123456\n")
        clock.now += 1
    assert [path.read_bytes() for path in file.files()] == [b"123456\n"] * 3
    clock.now += 60
    file.write(b"x\n")
    file.close()
    assert len(file.files()) == 4
    assert all(re.fullmatch(r"my-\d{19}\.txt", path.name) for path in file.files())


@pytest.mark.parametrize(("max_files", "left"), [(0, 5), (2, 3), (3, 4), (4, 5), (9, 5), (-1, 1)])
def test_old_log_files_are_deleted(tmp_path: Path, max_files: int, left: int) -> None:
    (tmp_path / "my-not.txt").write_text("not ours")
    clock = SetClock(1795426244.5)
    file = LogFile(f"{tmp_path}/my.txt", clock, max_bytes=1, max_files=max_files)
    for number in range(5):
        file.write(f"{number}\n".encode())
        clock.now += 1
    file.close()
    assert len(file.files()) == left
    assert file.files()[-1].read_bytes() == b"4\n"
    assert (tmp_path / "my-not.txt").exists()


def test_log_files_dated_in_the_future_are_deleted_first_after_a_grace_period(tmp_path: Path) -> None:
    for year_ns in (60 * 10**9, 2177452800 * 10**9):
        (tmp_path / f"my-{year_ns}.txt").touch()
    clock = SetClock(1795426244.5)
    file = LogFile(f"{tmp_path}/my.txt", clock, max_bytes=1, max_files=2)
    for number in range(3):
        file.write(f"{number}\n".encode())
        clock.now += 1
    assert [path.read_bytes() for path in file.files()] == [b"", b"0\n", b"1\n", b"2\n"], "the clock may be behind"
    clock.now += GRACE_SECONDS
    file.write(b"3\n")
    file.close()
    assert [path.read_bytes() for path in file.files()] == [b"1\n", b"2\n", b"3\n"]


def test_log_files_created_at_the_same_instant_get_different_names(tmp_path: Path) -> None:
    clock = SetClock(1795426244.5)
    first, second = LogFile(f"{tmp_path}/x", clock), LogFile(f"{tmp_path}/x", clock)
    assert first.path != second.path
    assert first.path.endswith(".log")
    first.close()
    second.close()


@pytest.mark.parametrize(
    ("failures", "expected"), [(1, b"first"), (2, b"Log lines dropped: count=1 error=MemoryError")]
)
def test_log_writer_retries_a_failed_write_once_then_drops_it_and_continues(
    monkeypatch: pytest.MonkeyPatch, failures: int, expected: bytes
) -> None:
    errors, written = [MemoryError()] * failures, threading.Event()

    class Output(io.BytesIO):
        def write(self, data: Any) -> int:
            if errors:
                raise errors.pop()
            written.set()
            return super().write(data)

    monkeypatch.setattr(agent_logging, "RETRY", RetryPolicy(0.0))
    output = Output()
    log = AgentLog(log_config(), output, root=ROOT)
    log.start()
    logging.getLogger(ROOT).info("first")
    assert written.wait(30)
    logging.getLogger(ROOT).info("second")
    log.stop()
    assert expected in output.getvalue()
    assert b"second" in output.getvalue()


def test_a_line_that_cannot_be_formatted_is_counted_and_does_not_raise(
    logs: Callable[..., tuple[AgentLog, io.BytesIO]],
) -> None:
    log, output = logs()
    logging.getLogger(ROOT).info("%d", "no number")
    log.stop()
    assert b"Log lines dropped: count=1 error=TypeError" in output.getvalue()


def test_an_error_is_logged_when_the_queue_is_full_of_other_lines(
    logs: Callable[..., tuple[AgentLog, io.BytesIO]], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(agent_logging, "QUEUED_LINES_MAX", 1)
    log, output = logs()
    for level, text in ((logging.INFO, "kept"), (logging.INFO, "surplus"), (logging.ERROR, "the cause")):
        logging.getLogger(ROOT).log(level, text)
    log.stop()
    assert b"the cause" in output.getvalue()
    assert b"surplus" not in output.getvalue()
