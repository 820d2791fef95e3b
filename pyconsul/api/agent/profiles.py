"""``/debug/pprof/…``: CPU profile, heap profile, and the stacks of threads and tasks.

The endpoints work only if ``enable_debug`` is set. See docs/reference/http/operator.md, "Profiles".
"""

import asyncio
import gc
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from types import FrameType

from pyconsul.api.call import Call
from pyconsul.api.context import Api
from pyconsul.api.endpoint import AgentEndpoint, AsyncHandler, Route
from pyconsul.codec.numbers import parse_uint
from pyconsul.codec.pprof import Frame, Stack, encode_profile
from pyconsul.errors import CallerError, DecodeError
from pyconsul.net.http.response import Response

SAMPLE_INTERVAL_SECONDS = 0.01
SWITCH_SECONDS, DEFAULT_SWITCH_SECONDS = 0.00001, sys.getswitchinterval()
"""The GIL switch interval during profiling, and the interval to restore afterwards.

With the default of 5 ms, a busy event loop releases the GIL only in system calls. The samples would then show nothing
but those calls, and be seconds apart.
"""
SECONDS = 30
SECONDS_MAX = 600
HEAD = b"Content-Type: application/octet-stream\r\nX-Content-Type-Options: nosniff\r\n"
NOT_FROZEN = Frame("only objects that the garbage collector has not frozen")
"""The root frame of a heap profile. Its name tells the reader that frozen objects are left out."""


async def profile(call: Call) -> Response:
    """Samples the event loop's call stack for ``?seconds``, and responds with a CPU profile in pprof format."""
    _check_allowed(call.api)
    text = call.query.get("seconds") or str(SECONDS)
    try:
        seconds = parse_uint(text)
    except DecodeError as error:
        raise CallerError(f"Invalid seconds: {error}") from error
    if not 0 < seconds <= SECONDS_MAX:
        raise CallerError(f"Invalid seconds: {text} is not between 1 and {SECONDS_MAX}")
    stop, thread = threading.Event(), threading.get_ident()
    has_thread_clocks = hasattr(time, "pthread_getcpuclockid")  # macOS lacks this function.
    clock = time.pthread_getcpuclockid(thread) if has_thread_clocks else time.CLOCK_PROCESS_CPUTIME_ID
    try:
        return await _in_thread(lambda: _cpu_profile(thread, clock, stop, seconds))
    finally:
        stop.set()


async def heap(call: Call) -> Response:
    """Responds with a heap profile: the number and size of Python objects by type.

    Objects that the garbage collector has frozen (agent/process/gc_tuning.py) are left out, because listing them would
    block the event loop.
    """
    _check_allowed(call.api)
    return await _in_thread(_heap_profile)


async def goroutine(call: Call) -> Response:
    """Responds with the stacks of all threads and of all tasks of the event loop."""
    _check_allowed(call.api)
    counted = Counter(_stack(frame) for frame in sys._current_frames().values())
    counted.update(tuple(_frame(frame) for frame in reversed(task.get_stack())) for task in asyncio.all_tasks())
    return Response(200, encode_profile([("goroutine", "count")], {each: [n] for each, n in counted.items()}), HEAD)


def _check_allowed(api: Api) -> None:
    if not api.config.enable_debug:
        raise CallerError("Profiles are off: set enable_debug in the agent's configuration", 404)


async def _in_thread(make: Callable[[], bytes]) -> Response:
    """Runs ``make`` in a daemon thread, which does not delay the agent's exit."""
    loop = asyncio.get_running_loop()
    done: asyncio.Future[bytes] = loop.create_future()

    def finish(result: bytes | Exception) -> None:
        if done.done():
            return
        if isinstance(result, Exception):
            done.set_exception(result)
        else:
            done.set_result(result)

    def run() -> None:
        try:
            result: bytes | Exception = make()
        except Exception as error:
            result = error
        if not loop.is_closed():
            loop.call_soon_threadsafe(finish, result)

    sys.setswitchinterval(SWITCH_SECONDS)
    try:
        threading.Thread(target=run, name="profile", daemon=True).start()
        return Response(200, await done, HEAD)
    finally:
        sys.setswitchinterval(DEFAULT_SWITCH_SECONDS)


def _cpu_profile(thread: int, clock: int, stop: threading.Event, seconds: float) -> bytes:
    """Samples the stack of a thread for ``seconds``, and returns the encoded CPU profile.

    Each sample is weighted by the CPU time that the thread has used since the previous sample.
    """
    began, until = time.time_ns(), time.monotonic() + seconds
    spent: Counter[Stack] = Counter()
    before = time.clock_gettime_ns(clock)
    while time.monotonic() < until and not stop.wait(SAMPLE_INTERVAL_SECONDS):
        now = time.clock_gettime_ns(clock)
        spent[_stack(sys._current_frames().get(thread))] += now - before
        before = now
    return encode_profile([("cpu", "nanoseconds")], {each: [ns] for each, ns in spent.items()}, began)


def _heap_profile() -> bytes:
    counts: Counter[type] = Counter()
    sizes: Counter[type] = Counter()
    for each in gc.get_objects():
        counts[type(each)] += 1
        sizes[type(each)] += sys.getsizeof(each)
    samples: dict[Stack, list[int]] = {
        (Frame(f"{kind.__module__}.{kind.__qualname__}"), NOT_FROZEN): [n, sizes[kind]] for kind, n in counts.items()
    }
    return encode_profile([("inuse_objects", "count"), ("inuse_space", "bytes")], samples, time.time_ns())


def _stack(frame: FrameType | None) -> Stack:
    def frames() -> Iterator[Frame]:
        each = frame
        while each is not None:
            yield _frame(each)
            each = each.f_back

    return tuple(frames())


def _frame(frame: FrameType) -> Frame:
    code = frame.f_code
    return Frame(code.co_qualname, code.co_filename, frame.f_lineno or code.co_firstlineno)


def _route(name: str, handler: AsyncHandler, summary: str, query: str = "") -> Route:
    return Route(
        f"/debug/pprof/{name}",
        GET=AgentEndpoint(handler, summary, "operator:read", query, statuses={404: "Switched off"}),
    )


ROUTES = (
    _route("profile", profile, "Processor time by call", "seconds"),
    _route("heap", heap, "Objects in memory by type"),
    _route("goroutine", goroutine, "What threads and tasks are doing"),
)
