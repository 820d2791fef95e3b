"""``pyconsul agent``, from the command line to the exit code.

1. Parse flags and configuration. An error is one message on stderr, exit code 1.
2. Print the banner and then the log, on stdout.
3. Start the agent. An error is a log message, exit code 1.
4. Run until a signal, a leave over HTTP, or a failure (reference/process.md). After a failure the shutdown has a time
   limit, and the exit code is ``FAIL_STOP``, or 1 if the retries to join are exhausted.
"""

import asyncio
import errno
import logging
import os
import signal
import sys
import threading
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path

from pyconsul.agent.context import Environment
from pyconsul.agent.member_agent import MemberAgent
from pyconsul.agent.node_id import FILE_NAME, setup_node_id
from pyconsul.agent.process.banner import banner
from pyconsul.agent.process.crash_marker import CrashMarker
from pyconsul.agent.process.file_watch import FileWatch, Stamp, stamp_files
from pyconsul.agent.process.forced_exit import ForcedExit, is_memory_short
from pyconsul.agent.process.gc_tuning import GcPacer, create_task, tune_gc
from pyconsul.agent.process.heap import drop_annotations, keep_spare_heap
from pyconsul.agent.process.systemd import Systemd
from pyconsul.agent.supervisor import Supervisor
from pyconsul.agent.validation import check_after_banner, check_before_banner
from pyconsul.codec.go_flags import FlagError
from pyconsul.config.build import load
from pyconsul.config.checks import NoDataDirError, has_own_state
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.sources import files_of, omits_local_config
from pyconsul.config.tls import files_of_tls
from pyconsul.errors import ConfigError, LockedError, PyconsulError
from pyconsul.logs.agent_log import AgentLog
from pyconsul.logs.journal import is_journal, with_priority
from pyconsul.logs.loop_watchdog import LoopWatchdog
from pyconsul.net.loop import loop_factory
from pyconsul.storage.text_file import TextFile
from pyconsul.system.clock import SystemClock
from pyconsul.system.descriptors import raise_limit
from pyconsul.system.failures import FAIL_STOP, report
from pyconsul.system.log import pairs
from pyconsul.system.tasks import Tasks, errors_logged
from pyconsul.system.work_thread import use_shared_threads
from pyconsul.version import VERSION

LEAVE_SECONDS_MAX = 15.0
POLL_SECONDS = 1.0
"""How often ``auto_reload_config`` polls the configuration files."""
STDERR = 2
DEV_PREFIX = "pyconsul-dev-"
START_HINTS = {
    errno.EADDRINUSE: "another process listens there: stop it, or choose another address or port",
    errno.EADDRNOTAVAIL: "this host has no such address: give one of its own (-bind, -client)",
    errno.EACCES: "ports below 1024 and other users' files need privileges: choose others, or run as the owner",
}
"""Advice for errors at the start, by errno. A hint applies if the error message contains that errno's ``strerror``."""

DATA_DIR_HINT = "\tTo try things out: -dev. To keep the data: -data-dir DIRECTORY"

LOCAL_CONFIG_OMITTED = (
    "CONSUL_LOCAL_CONFIG is NOT in effect: no configuration file of this agent has it. The image's entry point writes "
    "it to /consul/config, and adds -config-dir only to a command that begins with the word agent"
)

type OpenAgent = Callable[[RuntimeConfig, Environment], Awaitable[MemberAgent]]

SIGNAL_NAMES: dict[int, str] = {signal.SIGINT: "interrupt", signal.SIGTERM: "terminated", signal.SIGHUP: "hangup"}


def run(argv: Sequence[str]) -> int:
    """Runs an agent and returns the exit code. Raises FlagError for an invalid command line."""
    raise_limit()
    drop_annotations()
    try:
        stamp = _stamp_configuration(argv)
        config = _configuration(argv)
        data_dir = _data_dir(config)
    except FlagError:
        raise
    except PyconsulError as error:
        _print_error(f"==> {error}")
        if sys.stderr.isatty():  # Hints are for people. Scripts get only the message that Consul would print.
            from pyconsul.config.key_hints import key_hints

            if hint := DATA_DIR_HINT if isinstance(error, NoDataDirError) else key_hints(str(error)):
                _print_error(hint)
        return 1
    try:
        return _run(argv, config, data_dir, stamp | stamp_files(files_of_tls(config.tls)))
    finally:
        if config.dev:
            import shutil

            shutil.rmtree(data_dir, ignore_errors=True)


def _run(argv: Sequence[str], config: RuntimeConfig, data_dir: Path, stamp: Stamp) -> int:
    try:
        store = None if config.dev and not config.data_dir else TextFile(Path(config.data_dir) / FILE_NAME)
        node_id = setup_node_id(
            config.node_id, config.data_dir, store, from_host=not config.disable_host_node_id,
            in_raft=config.server and has_own_state(config), warn=lambda text: _print_error(f"==> {text}"),
        )  # fmt: skip
        logs = AgentLog(config.log)
    except PyconsulError as error:
        _print_error(f"==> {error}")
        return 1
    logs.start("" if config.log.json else banner(config, node_id))
    process = _Process(argv, config, node_id, data_dir, logs, stamp)
    try:
        with asyncio.Runner(loop_factory=loop_factory()) as runner:
            return runner.run(process.run())
    except Exception as error:
        process.crash(error)
        return FAIL_STOP
    finally:
        process.remove_pid_file()
        logs.stop()


def _print_error(text: str) -> None:
    """Prints an error while there is no log yet."""
    if is_journal(sys.stderr, os.environ):
        text = with_priority(logging.ERROR, text)
    sys.stderr.write(f"{text}\n")


def _stamp_configuration(argv: Sequence[str]) -> Stamp:
    """Returns the modification time, size and inode of each configuration file, before the files are read.

    ``auto_reload_config`` detects changes relative to this result.
    """
    try:
        return stamp_files(files_of(argv))
    except OSError, PyconsulError:
        return {}  # Loading the configuration will report the error, in Consul's words.


def _configuration(argv: Sequence[str]) -> RuntimeConfig:
    config = load(argv)
    check_before_banner(config)
    return config


def _data_dir(config: RuntimeConfig) -> Path:
    """Returns the agent's data directory. With ``-dev``, creates a temporary one, which is removed at exit."""
    if config.dev:
        import tempfile

        try:
            return Path(tempfile.mkdtemp(prefix=DEV_PREFIX))
        except OSError as error:
            raise ConfigError("-dev needs a folder for its files: set TMPDIR to one that can be written") from error
    return Path(config.data_dir)


def _opener(server: bool) -> OpenAgent:
    """Returns the function that builds a server or a client agent, without importing the many modules of the other."""
    if server:
        from pyconsul.agent.open_server import open_server

        return open_server
    from pyconsul.agent.open_client import open_client

    return open_client


class _Process:
    """An agent and its signal handlers."""

    def __init__(
        self, argv: Sequence[str], config: RuntimeConfig, node_id: str, data_dir: Path, logs: AgentLog, stamp: Stamp
    ) -> None:
        self._argv = argv
        self._config = config
        self._files = FileWatch(lambda: [*files_of(argv), *files_of_tls(self._running_config().tls)], stamp)
        self._node_id = node_id
        self._data_dir = data_dir
        self._logs = logs
        self._logger = logging.getLogger("agent")
        self._pid_file: Path | None = None
        self._signals: asyncio.Queue[int] = asyncio.Queue()
        self._agent: MemberAgent | None = None
        self._systemd = Systemd(os.environ, SystemClock(), self._logger)
        self._forced_exit = ForcedExit(self._abandon_shutdown)
        self._supervisor = Supervisor(self._logger, self._forced_exit.arm)
        self._gc_pacer = GcPacer()
        self._crash_marker = CrashMarker(data_dir, self._logger)
        self._tasks = Tasks(self.crash)

    async def run(self) -> int:
        logger = self._logger
        logger.info("Starting pyconsul", extra=pairs(version=VERSION, python=sys.version.split()[0]))
        self._warn(self._config)
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(self._unexpected)
        loop.set_task_factory(create_task)
        use_shared_threads()
        for number in SIGNAL_NAMES:
            loop.add_signal_handler(number, self._signals.put_nowait, number)
        signal.signal(signal.SIGPIPE, signal.SIG_IGN)
        open_agent = _opener(self._config.server)  # The watchdog would report its imports as a stall.
        watchdog = LoopWatchdog(logger, self._gc_pacer.tick)
        environment = Environment(
            self._node_id, self._data_dir, self._supervisor, self._reread, logs=self._logs,
            reloading=self._systemd.reloading, stalls=watchdog.stalls, has_crashed=self._crash_marker.was_left,
        )  # fmt: skip
        watchdog.start()
        # loop.add_signal_handler is avoided: closing the loop would restore SIGUSR1's default, which kills the process.
        before = signal.signal(signal.SIGUSR1, lambda *_: loop.call_soon_threadsafe(self._dump_metrics))
        thread_hook, threading.excepthook = threading.excepthook, partial(self._thread_died, loop)
        try:
            return await self._run_agent(open_agent, environment)
        finally:
            threading.excepthook = thread_hook
            signal.signal(signal.SIGUSR1, before)
            self._systemd.stop_watchdog()
            watchdog.stop()

    def _running_config(self) -> RuntimeConfig:
        return self._config if self._agent is None else self._agent.config

    def _dump_metrics(self) -> None:
        if self._agent is not None:
            self._agent.telemetry.dump(STDERR)

    def _warn(self, config: RuntimeConfig) -> None:
        for warning in config.warnings:
            self._logger.warning(warning)
        if omits_local_config(self._argv, os.environ):
            self._logger.warning(LOCAL_CONFIG_OMITTED)
        if config.without_effect:
            keys = ", ".join(config.without_effect)
            self._logger.warning("Configuration keys without effect in this version", extra=pairs(keys=keys))

    async def _run_agent(self, open_agent: OpenAgent, environment: Environment) -> int:
        logger, supervisor = self._logger, self._supervisor
        try:
            check_after_banner(self._config)
            agent = await self._interruptible(self._start(open_agent, environment))
            if agent is not None:
                self._write_pid_file()
                await self._crash_marker.create()
        except Exception as error:
            if isinstance(error, PyconsulError):
                self._start_failed(error)
            elif error is not supervisor.failure:
                self.crash(error)
            await self._stop()
            logger.info("Exit code", extra=pairs(code=supervisor.exit_code or 1))
            return supervisor.exit_code or 1
        try:
            code = 1 if agent is None else await self._serve(agent)
        except Exception as error:
            code = 1
            if error is not supervisor.failure:
                self.crash(error)
        logger.info("Requesting shutdown")
        self._systemd.stopping()
        await self._stop()
        code = supervisor.exit_code or code
        if agent is not None and code != FAIL_STOP:
            await self._crash_marker.remove()
        logger.info("shutdown complete")
        logger.info("Exit code", extra=pairs(code=code))
        return code

    async def _start(self, open_agent: OpenAgent, environment: Environment) -> MemberAgent:
        async with self._supervisor.until_failure():
            agent = self._agent = await open_agent(self._config, environment)
        await agent.start()
        return agent

    async def _serve(self, agent: MemberAgent) -> int:
        keep_spare_heap()
        tune_gc(self._gc_pacer)
        self._systemd.ready()
        self._systemd.start_watchdog()
        if self._config.auto_reload:
            self._tasks.supervise("auto_reload_config", partial(self._reload_on_changes, agent), self._logger)
        return await self._until_shutdown(agent)

    async def _stop(self) -> None:
        try:
            await self._tasks.stop()
            await self._supervisor.stop()
        except Exception as error:
            self.crash(error)

    def crash(self, error: BaseException) -> None:
        """Logs an unexpected exception, and makes the process exit with ``FAIL_STOP``."""
        self._forced_exit.arm()
        self._supervisor.crash(error)

    def _thread_died(self, loop: asyncio.AbstractEventLoop, death: threading.ExceptHookArgs) -> None:
        """Fails the agent when a thread dies of an exception. It is called in the dying thread.

        Nothing would restart the thread, which may be the writer of the log, for example.
        """
        self._forced_exit.arm()
        threading.__excepthook__(death)  # The default hook prints the traceback on stderr.
        loop.call_soon_threadsafe(self.crash, death.exc_value or death.exc_type())

    def _abandon_shutdown(self, seconds_max: float) -> None:
        """Logs that the shutdown takes too long, removes the PID file, and closes the log.

        Another thread calls it just before it forces the process to exit.
        """
        try:
            code = self._forced_exit.code
            self._logger.error("the shutdown after a failure takes too long, exiting", extra=pairs(code=code))
            self.remove_pid_file()
        finally:
            self._logs.stop(seconds_max)

    def _unexpected(self, loop: asyncio.AbstractEventLoop, context: dict[str, object]) -> None:
        """Handles an exception that has reached the event loop uncaught.

        It is normally only logged, since a request may have caused it. But if memory is short, the event loop itself
        may have lost a timer, a wake-up or a listener, and so the agent fails.
        """
        found = context.get("exception")
        error = found if isinstance(found, BaseException) else None
        if error is not None and is_memory_short():
            self.crash(error)
        else:
            report(str(context.get("message")), error)

    def _start_failed(self, error: PyconsulError) -> None:
        text = str(error)
        if isinstance(error, LockedError):
            text = f"Failed to start Consul server: {text}"
        hint = next((advice for number, advice in START_HINTS.items() if os.strerror(number).lower() in text), None)
        fields = pairs(error=text) if hint is None else pairs(error=text, hint=hint)
        self._logger.error("Error starting agent", extra=fields)

    async def _interruptible(self, starting: Awaitable[MemberAgent]) -> MemberAgent | None:
        """Awaits the agent's start and raises its errors. Cancels it and returns None on SIGINT or SIGTERM."""
        task = asyncio.ensure_future(starting)
        signalled = asyncio.ensure_future(self._signals.get())
        try:
            while not task.done():
                await asyncio.wait({task, signalled}, return_when=asyncio.FIRST_COMPLETED)
                if signalled.done():
                    if signalled.result() != signal.SIGHUP:
                        self._caught(signalled.result())
                        task.cancel()
                        await asyncio.wait({task})
                        return None
                    self._logger.warning("Ignoring signal, the agent is still starting", extra=pairs(signal="hangup"))
                    signalled = asyncio.ensure_future(self._signals.get())
            return task.result()
        finally:
            signalled.cancel()

    async def _until_shutdown(self, agent: MemberAgent) -> int:
        ended = asyncio.ensure_future(self._supervisor.ended.wait())
        try:
            while True:
                signalled = asyncio.ensure_future(self._signals.get())
                await asyncio.wait({ended, signalled}, return_when=asyncio.FIRST_COMPLETED)
                if not signalled.done():
                    signalled.cancel()
                    return self._supervisor.exit_code
                number = signalled.result()
                self._caught(number)
                if number == signal.SIGHUP:
                    await self._reload(agent)
                    continue
                return await self._shut_down_by_signal(agent, number)
        finally:
            ended.cancel()

    async def _shut_down_by_signal(self, agent: MemberAgent, number: int) -> int:
        config = agent.config
        leave = config.leave_on_terminate if number == signal.SIGTERM else not config.skip_leave_on_interrupt
        if not leave:
            self._logger.info("Graceful shutdown disabled. Exiting")
            return 1
        self._logger.info("Gracefully shutting down agent...")
        leaving = asyncio.ensure_future(agent.leave())
        again = asyncio.ensure_future(self._signals.get())
        done, _ = await asyncio.wait({leaving, again}, timeout=LEAVE_SECONDS_MAX, return_when=asyncio.FIRST_COMPLETED)
        again.cancel()
        if leaving in done:
            leaving.result()
            self._logger.info("Graceful exit completed")
            return 0
        leaving.cancel()
        if again in done:
            self._logger.info("Caught second signal, Exiting", extra=pairs(signal=SIGNAL_NAMES[again.result()]))
        else:
            self._logger.info("Timeout on graceful leave. Exiting")
        return 1

    def _caught(self, number: int) -> None:
        self._logger.info("Caught", extra=pairs(signal=SIGNAL_NAMES[number]))

    async def _reload(self, agent: MemberAgent) -> None:
        with errors_logged(self._logger, "Reload config failed"):
            await agent.reload()

    async def _reload_on_changes(self, agent: MemberAgent) -> None:
        while True:
            await asyncio.sleep(POLL_SECONDS)
            with errors_logged(self._logger, "cannot watch the configuration files"):
                if self._files.changed():
                    self._logger.info("Configuration files have changed, reloading")
                    await self._reload(agent)

    def _reread(self) -> RuntimeConfig:
        wanted = _configuration(self._argv)
        check_after_banner(wanted)
        self._warn(wanted)
        return wanted

    def _write_pid_file(self) -> None:
        if not self._config.pid_file:
            return
        path = Path(self._config.pid_file)
        try:
            path.write_text(str(os.getpid()), encoding="ascii")
        except OSError as error:
            why = (error.strerror or str(error)).lower()
            raise ConfigError(f"Could not open pid file: open {path}: {why}") from error
        self._pid_file = path

    def remove_pid_file(self) -> None:
        if self._pid_file is not None:
            self._pid_file.unlink(missing_ok=True)
