"""Takes from Python what it lacks on macOS: functions, constants, files and loopback addresses.

Calls from Python also get Apple's texts for errors and signals, and some behaviour of its kernel and its shell.
uvloop, the C library's structures, the numbers of errors and signals, and all other programs remain those of Linux.
``MACOS_LOOPBACK_ALIASES`` lists the addresses that ``ifconfig lo0 alias`` has added; ``127.`` stands for all.
"""

import _signal
import _socket
import errno
import fcntl
import os
import posix
import resource
import select
import sys
import time
import weakref
from importlib.machinery import PathFinder

MISSING = {
    (os, posix): """
        fdatasync posix_fallocate posix_fadvise pipe2 memfd_create eventfd pidfd_open splice copy_file_range getrandom
        sched_getaffinity sched_setaffinity getxattr setxattr listxattr removexattr getresuid getresgid setresuid
        setresgid unshare setns timerfd_create O_DIRECT O_NOATIME O_PATH O_TMPFILE""",
    (time,): "CLOCK_BOOTTIME CLOCK_TAI pthread_getcpuclockid",
    (_signal,): "SIGRTMIN SIGRTMAX SIGPWR SIGPOLL SIGSTKFLT SIGCLD sigtimedwait sigwaitinfo pidfd_send_signal",
    (_socket,): """
        TCP_KEEPIDLE TCP_USER_TIMEOUT TCP_INFO TCP_QUICKACK TCP_CORK TCP_CONGESTION TCP_DEFER_ACCEPT TCP_SYNCNT
        SO_PEERCRED SO_PASSCRED SO_BINDTODEVICE SO_MARK SO_PRIORITY SO_DOMAIN SO_PROTOCOL SOCK_CLOEXEC SOCK_NONBLOCK
        AF_NETLINK AF_PACKET MSG_MORE MSG_ERRQUEUE""",
    (select,): "epoll",
    (fcntl,): "F_GETPIPE_SZ F_SETPIPE_SZ F_ADD_SEALS F_SETLEASE",
    (resource,): "prlimit RUSAGE_THREAD",
}
MISSING_IN_LIBC = ("prctl", "memfd_create", "setns", "unshare", "capset", "malloc_trim")
MISSING_PATHS = ("/proc/", "/sys/", "/dev/shm/", "/dev/full/", "/etc/machine-id/", "/bin/false/", "/bin/true/")
LOADED_AS_ON_LINUX = ("ctypes.util", "urllib.request", "uuid", "pyconsul.config.getifaddrs")
"""These would look for the libraries and structures of a real Mac."""
F_FULLFSYNC = 51
OPEN_FILES, OPEN_FILES_MAX = 256, 10_240
SOCKET_PATH_BYTES = 104
BACKLOG_MAX = 128
DATAGRAM_BYTES_MAX = 9216
ERROR_TEXTS = {
    errno.EADDRNOTAVAIL: "Can't assign requested address",
    errno.EAFNOSUPPORT: "Address family not supported by protocol family",
    errno.EBUSY: "Resource busy",
    errno.EDQUOT: "Disc quota exceeded",
    errno.EILSEQ: "Illegal byte sequence",
    errno.ENODEV: "Operation not supported by device",
    errno.ENOTCONN: "Socket is not connected",
    errno.ENXIO: "Device not configured",
    errno.ESTALE: "Stale NFS file handle",
    errno.ETIMEDOUT: "Operation timed out",
    errno.EXDEV: "Cross-device link",
}


def error(number, *path):
    return OSError(number, os.strerror(number), *path)


def hide(path):
    if isinstance(path, str | bytes | os.PathLike) and f"{os.fsdecode(path)}/".startswith(MISSING_PATHS):
        raise error(errno.ENOENT, os.fspath(path))


def hiding(function):
    """For functions that raise no audit event."""

    def call(path, *arguments, **options):
        hide(path)
        return function(path, *arguments, **options)

    for functions in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if function in functions:
            functions.add(call)
    return call


def is_missing(host):
    added = os.environ.get("MACOS_LOOPBACK_ALIASES", "").split()
    return str(host).startswith("127.") and host not in ("127.0.0.1", *added) and "127." not in added


def require_utf8(path: object) -> None:
    """APFS creates no file whose name is not UTF-8."""
    if isinstance(path, str | bytes | os.PathLike):
        try:
            os.fsencode(path).decode()
        except UnicodeDecodeError:
            raise error(errno.EILSEQ, os.fspath(path)) from None


def fail_as_old_bash(words: list[str]) -> None:
    """``/bin/sh`` is bash 3.2, which exits with 126 instead of 127 for a script with Windows line ends."""
    match words:
        case ["/bin/sh", "-c", str(line)] if os.path.isfile(script := line.partition(" ")[0]):  # noqa: PTH113
            with open(script, "rb") as file:  # noqa: PTH123 - pathlib would slow the start of every process
                if file.read(2) == b"#!" and file.readline().endswith(b"\r\n"):
                    words[2] = "exit 126"


def audit(event, arguments):
    if event in ("open", "os.listdir", "os.scandir", "os.mkdir", "os.symlink"):
        hide(arguments[0])  # a link to a missing file fails here already, since other programs could follow it
        if event == "os.mkdir" or (event == "open" and arguments[2] & os.O_CREAT):
            require_utf8(arguments[0])
    elif event == "subprocess.Popen":
        hide(arguments[0])
        fail_as_old_bash(arguments[1])
    elif event == "import" and arguments[0] in LOADED_AS_ON_LINUX and sys.meta_path[0] is not AsOnLinux:
        sys.meta_path.insert(0, AsOnLinux)  # again, before pytest's finder
    elif event == "ctypes.dlsym" and arguments[1] in MISSING_IN_LIBC:
        raise AttributeError(f"dlsym(RTLD_DEFAULT, {arguments[1]}): symbol not found")
    elif event in ("socket.bind", "socket.connect"):
        connection, address = arguments
        if connection.family == _socket.AF_UNIX:
            if len(os.fsencode(address)) >= SOCKET_PATH_BYTES:
                raise OSError("AF_UNIX path too long")
            if os.fsencode(address).startswith(b"\0"):
                raise error(errno.ENOENT)
        elif is_missing(address[0]) and event == "socket.bind":
            raise error(errno.EADDRNOTAVAIL)
        elif is_missing(address[0]) and connection.type == _socket.SOCK_STREAM:
            raise error(errno.ETIMEDOUT)


def use_apples_texts() -> None:
    strerror, strsignal = os.strerror, _signal.strsignal
    os.strerror = lambda number: ERROR_TEXTS.get(number) or strerror(number)
    _signal.strsignal = lambda number: f"{strsignal(number)}: {number:d}"


def use_apples_sockets() -> None:
    """Replaces the methods of ``socket.socket`` in which macOS differs from Linux."""
    import socket  # only now, since it copies the constants of _socket

    linux, only_bound, resized = _socket.socket, weakref.WeakValueDictionary(), weakref.WeakSet()

    def is_listening(sock: socket.socket) -> bool:
        return bool(sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))

    def bind(sock: socket.socket, address: object) -> None:
        linux.bind(sock, address)
        if (sock.family, sock.type) == (socket.AF_INET, socket.SOCK_STREAM):
            only_bound[sock.getsockname()] = sock

    def connect(sock: socket.socket, address: object) -> None:
        """A port that is bound, but neither listens nor is connected, ignores a connection instead of refusing it."""
        if (sock.family, sock.type) == (socket.AF_INET, socket.SOCK_STREAM):
            only_bound.pop(sock.getsockname(), None)
            if (peer := only_bound.get(address)) and peer.fileno() >= 0 and not is_listening(peer):
                raise error(errno.ETIMEDOUT)
        linux.connect(sock, address)

    def listen(sock: socket.socket, backlog: int = BACKLOG_MAX) -> None:
        """A backlog of 0 stands for the largest."""
        linux.listen(sock, backlog if 0 < backlog < BACKLOG_MAX else BACKLOG_MAX)

    def shutdown(sock: socket.socket, how: int) -> None:
        """A listener cannot be shut down."""
        if is_listening(sock):
            raise error(errno.ENOTCONN)
        linux.shutdown(sock, how)

    def setsockopt(sock: socket.socket, level: int, option: int, *value: object) -> None:
        linux.setsockopt(sock, level, option, *value)
        if (level, option) == (socket.SOL_SOCKET, socket.SO_SNDBUF):
            resized.add(sock)

    def sendto(sock: socket.socket, data: bytes, *target: object) -> int:
        """A datagram must fit into the send buffer, which is small by default."""
        if len(data) > DATAGRAM_BYTES_MAX and sock not in resized:
            raise error(errno.EMSGSIZE)
        return linux.sendto(sock, data, *target)

    for method in (bind, connect, listen, shutdown, setsockopt, sendto):
        setattr(socket.socket, method.__name__, method)


class ApplePoll:
    """A ``select.poll`` that reports nothing, not even errors, about a descriptor that is registered for no events."""

    linux_poll = select.poll

    def __init__(self) -> None:
        self._poller = poller = self.linux_poll()
        self.poll, self.modify, self.unregister = poller.poll, poller.modify, poller.unregister

    def register(self, file: int, events: int = select.POLLIN | select.POLLPRI | select.POLLOUT) -> None:
        if events:
            self._poller.register(file, events)


def add_full_sync():
    control, sync = fcntl.fcntl, os.fsync
    fcntl.F_FULLFSYNC = F_FULLFSYNC
    fcntl.fcntl = lambda file, command, *rest: (
        (sync(file) or 0) if command == F_FULLFSYNC else control(file, command, *rest)
    )


def limit_open_files():
    """A terminal's limits: a low soft one, no hard one, and a soft one above the kernel's maximum is refused."""
    get, put, files = resource.getrlimit, resource.setrlimit, resource.RLIMIT_NOFILE
    hard = get(files)[1]

    def setrlimit(kind, limits):
        if kind == files and not 0 <= limits[0] <= OPEN_FILES_MAX:
            raise ValueError("current limit exceeds maximum limit")
        put(kind, (min(limits[0], hard), hard) if kind == files else limits)

    resource.getrlimit = lambda kind: (get(kind)[0], resource.RLIM_INFINITY) if kind == files else get(kind)
    resource.setrlimit = setrlimit
    put(files, (OPEN_FILES, hard))


class AsOnLinux:
    """A finder for ``LOADED_AS_ON_LINUX``."""

    @staticmethod
    def find_spec(name, path=None, target=None):
        if name not in LOADED_AS_ON_LINUX or not (spec := PathFinder.find_spec(name, path)):
            return None
        execute = spec.loader.exec_module

        def exec_module(module):
            before, sys.platform = sys.platform, "linux"
            try:
                execute(module)
            finally:
                sys.platform = before

        spec.loader.exec_module = exec_module
        return spec


def imitate():
    multiarch = getattr(sys.implementation, "_multiarch", "")
    os.environ.setdefault("_PYTHON_SYSCONFIGDATA_NAME", f"_sysconfigdata_{sys.abiflags}_linux_{multiarch}")
    _socket.TCP_KEEPALIVE = _socket.TCP_KEEPIDLE
    for modules, names in MISSING.items():
        for module in modules:
            for name in names.split():
                vars(module).pop(name, None)
    os.process_cpu_count = os.cpu_count  # it would call sched_getaffinity
    os.__all__[:] = [name for name in os.__all__ if hasattr(os, name)]
    os.stat, os.lstat, os.readlink = map(hiding, (os.stat, os.lstat, os.readlink))
    select.poll = ApplePoll
    use_apples_texts()
    use_apples_sockets()
    add_full_sync()
    limit_open_files()
    sys.addaudithook(audit)
    sys.meta_path.insert(0, AsOnLinux)
    sys.platform = "darwin"


if __name__ == "sitecustomize" and sys.platform == "linux":
    imitate()
