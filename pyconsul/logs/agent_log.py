"""The agent's log: to stdout, a file, syslog, and the readers of ``/v1/agent/monitor``.

All code logs with Python's ``logging``, below the logger ``agent``. One thread writes the lines, so that a slow disk or
terminal never blocks the event loop. If it cannot keep up, or a write fails, lines are dropped and counted.
"""

import logging
import os
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import BinaryIO

from pyconsul.config.sections import LogConfig
from pyconsul.errors import ConfigError
from pyconsul.logs.journal import is_journal, with_priority
from pyconsul.logs.log_file import LogFile
from pyconsul.logs.log_lines import LEVELS, json_line, level_name, parse_level, text_line
from pyconsul.logs.log_output import LogOutput, write_all
from pyconsul.system.clock import SystemClock
from pyconsul.system.retry import RetryPolicy

if sys.platform != "win32":
    import syslog

ROOT = "agent"
SYSLOG_PRIORITIES = {"TRACE": 7, "DEBUG": 6, "INFO": 5, "WARN": 4, "ERROR": 3}
"""The syslog priority of each log level, as in Consul: ``debug``, ``info``, ``notice``, ``warning`` and ``err``."""
QUEUED_LINES_MAX = 20_000
"""The maximum number of lines queued for the writer thread. A typical line has about 100 bytes."""
ERROR_LINES_MAX = 1_000
"""Extra queue capacity reserved for error lines, so that the reason for the agent's exit is not dropped."""
MONITOR_LINES_MAX = 512
"""The maximum number of lines queued for one reader of ``/v1/agent/monitor``. Older lines are dropped."""
CLOSE_SECONDS_MAX = 5.0
RETRY = RetryPolicy(0.1)
LINES_DROPPED = "Log lines dropped"


class Monitor:
    """A subscription to the log lines at or above a level, as used by ``/v1/agent/monitor``.

    ``wake`` is called, from any thread, when new lines are available.
    """

    def __init__(self, level: int, as_json: bool, wake: Callable[[], None]) -> None:
        self.level = level
        self.dropped = 0
        self._format = json_line if as_json else text_line
        self._wake = wake
        self._lines: deque[str] = deque(maxlen=MONITOR_LINES_MAX)

    def take(self) -> list[str]:
        """Returns the lines logged since the last call, without trailing line breaks."""
        lines = []
        while self._lines:
            lines.append(self._lines.popleft())
        return lines

    def put(self, record: logging.LogRecord) -> None:
        if len(self._lines) == MONITOR_LINES_MAX:
            self.dropped += 1
        self._lines.append(self._format(record))
        self._wake()


class _Handler(logging.Handler):
    def __init__(self, accept: Callable[[logging.LogRecord], None]) -> None:
        super().__init__(level=1)
        self._accept = accept

    def emit(self, record: logging.LogRecord) -> None:
        self._accept(record)


class AgentLog:
    """Owns the logger ``agent`` with its outputs and monitors. Lines are queued until ``start`` is called."""

    def __init__(self, config: LogConfig, output: BinaryIO | None = None, root: str = ROOT) -> None:
        """Opens the log's outputs and attaches a handler to the logger ``root``.

        Raises ConfigError for an invalid level, a log file that cannot be created, or an unknown syslog facility.
        """
        level = parse_level(config.level)
        if level is None:
            raise ConfigError(f"Invalid log level: {config.level}. Valid log levels are: [{' '.join(LEVELS)}]")
        stream = output or sys.stdout.buffer
        self._to_journal = is_journal(stream, os.environ)
        # Write to the raw stream. After a failed write, Python's buffer would hide how much was written, and would
        # write the rest later.
        self._stdout = LogOutput(
            partial(write_all, getattr(stream, "raw", stream).write),
            lambda count, error: self._for_stdout(logging.WARNING, self._loss_notice(count, error)),
        )
        self._format = json_line if config.json else text_line
        self._facility = facility_of(config)
        self._file: LogFile | None = None
        self._file_output: LogOutput | None = None
        if config.file:
            self._file = LogFile(
                config.file,
                SystemClock(),
                config.rotate_bytes,
                config.rotate_seconds,
                config.rotate_max_files,
            )
            self._file_output = LogOutput(self._file.write, self._loss_notice)
        self._level = level
        self._monitors: list[Monitor] = []
        self._queue: deque[tuple[int, str]] = deque()
        self._dropped = 0
        self._failure: Exception | None = None
        """The exception that caused lines to be dropped, or None if the only cause was a full queue."""
        self._condition = threading.Condition()
        self._closing = False
        self._thread: threading.Thread | None = None
        self._logger = logging.getLogger(root)
        self._handler = _Handler(self._accept)
        self._logger.addHandler(self._handler)
        self._logger.propagate = False
        self._set_logger_level()

    @property
    def level(self) -> int:
        return self._level

    def start(self, banner: str = "") -> None:
        """Prints ``banner`` on stdout, and starts the thread, which writes the queued lines first."""
        self._stdout.write(banner.splitlines())
        self._thread = threading.Thread(target=self._write_all, name="log-writer", daemon=True)
        self._thread.start()

    def set_level(self, text: str) -> bool:
        """Sets the log level by name. Returns False, and changes nothing, if there is no such level."""
        level = parse_level(text)
        if level is None:
            return False
        self._level = level
        self._set_logger_level()
        return True

    def watch(self, level: int, wake: Callable[[], None], *, as_json: bool = False) -> Monitor:
        """Subscribes to the log and returns the new monitor. ``level`` may be more verbose than the log's own level."""
        monitor = Monitor(level, as_json, wake)
        self._monitors = [*self._monitors, monitor]
        self._set_logger_level()
        return monitor

    def unwatch(self, monitor: Monitor) -> None:
        self._monitors = [other for other in self._monitors if other is not monitor]
        self._set_logger_level()

    def stop(self, seconds_max: float = CLOSE_SECONDS_MAX) -> None:
        """Detaches from the logger and waits up to ``seconds_max`` for queued lines to be written. Safe to call
        twice.
        """
        self._logger.removeHandler(self._handler)
        self._logger.propagate = True
        if self._thread is None:
            self.start()
        with self._condition:
            self._closing = True
            self._condition.notify()
        thread = self._thread
        if thread is not None:
            thread.join(seconds_max)
            if not thread.is_alive() and self._file is not None:
                self._file.close()

    def _set_logger_level(self) -> None:
        self._logger.setLevel(min((self._level, *(monitor.level for monitor in self._monitors))))

    def _accept(self, record: logging.LogRecord) -> None:
        """Queues a log record, or counts it as dropped if that fails.

        This runs in the thread that logs, and never raises, because an exception would interrupt that thread's work.
        """
        try:
            self._enqueue(record)
        except Exception as error:
            self._drop(1, error)

    def _drop(self, count: int, error: Exception) -> None:
        with self._condition:
            self._dropped += count
            self._failure = error
            self._condition.notify()

    def _enqueue(self, record: logging.LogRecord) -> None:
        """Formats the line and queues it for the writer and the monitors."""
        if record.levelno >= self._level:
            line = self._format(record)
            with self._condition:
                if len(self._queue) < QUEUED_LINES_MAX + (ERROR_LINES_MAX if record.levelno >= logging.ERROR else 0):
                    self._queue.append((record.levelno, line))
                    self._condition.notify()
                else:
                    self._dropped += 1
        for monitor in self._monitors:
            if record.levelno >= monitor.level:
                monitor.put(record)

    def _write_all(self) -> None:
        """Runs the writer thread's loop. If writing a batch of lines raises, the batch is retried once, then
        dropped.
        """
        lines: deque[tuple[int, str]] | None = None
        while True:
            is_retry = lines is not None
            try:
                if lines is None:
                    lines = self._next_batch()
                if not lines:
                    return
                self._write(list(lines))
                lines = None
            except Exception as error:
                if is_retry and lines is not None:
                    self._drop(len(lines), error)
                    lines = None
                    if self._closing and not self._queue:
                        return
                time.sleep(RETRY.delay())

    def _next_batch(self) -> deque[tuple[int, str]]:
        """Waits for queued lines and returns them all. An empty result means that the log is closing."""
        with self._condition:
            while not (self._queue or self._dropped or self._closing):
                self._condition.wait()
            if self._dropped:
                fields: dict[str, object] = {"count": self._dropped}
                if self._failure is not None:
                    fields["error"] = type(self._failure).__name__
                self._queue.append((logging.WARNING, self._own_line(LINES_DROPPED, fields)))
                self._dropped, self._failure = 0, None
            lines, self._queue = self._queue, deque()
            return lines

    def _write(self, lines: list[tuple[int, str]]) -> None:
        if (file := self._file_output) is not None:
            was_failing = file.lost > 0
            file.write([line for _, line in lines])
            if file.lost and not was_failing:  # Report the log file's failure once, on stdout and syslog.
                lines = [*lines, (logging.WARNING, self._own_line("Log file cannot be written", {"error": file.error}))]
        self._stdout.write([self._for_stdout(level, line) for level, line in lines])
        if self._facility is not None:
            for level, line in lines:
                priority = SYSLOG_PRIORITIES[level_name(level)]
                syslog.syslog(priority | self._facility, line.encode("utf-8", "replace").decode())

    def _for_stdout(self, level: int, line: str) -> str:
        return with_priority(level, line) if self._to_journal else line

    def _loss_notice(self, count: int, error: str) -> str:
        """Returns the log line that reports that ``count`` lines could not be written."""
        return self._own_line(LINES_DROPPED, {"count": count, "error": error})

    def _own_line(self, message: str, pairs: dict[str, object]) -> str:
        record = self._logger.makeRecord(
            self._logger.name, logging.WARNING, "", 0, message, (), None, extra={"pairs": pairs}
        )
        return self._format(record)


def facility_of(config: LogConfig) -> int | None:
    """Returns the configured syslog facility, or None if syslog is off. Raises ConfigError for an unknown facility."""
    if not config.syslog:
        return None
    facility = getattr(syslog, f"LOG_{config.syslog_facility.upper()}", None)
    if not isinstance(facility, int):
        raise ConfigError(f"Failed to setup logging: invalid syslog facility: {config.syslog_facility}")
    return facility
