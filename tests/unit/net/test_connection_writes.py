"""When a framed connection writes: early writes keep the order of frames, and their failure closes only it."""

from unittest.mock import Mock

from pyconsul.net.connection import FrameConnection
from pyconsul.net.frames import frame
from pyconsul.system.failures import INTERNAL


def connected(on_close=None, **methods):
    written = []
    defaults = {"get_extra_info": lambda name: None, "get_write_buffer_size": int, "is_closing": bool}
    connection = FrameConnection(Mock(), on_close or Mock())
    connection.connection_made(Mock(**{**defaults, "write": written.append, **methods}))
    return connection, written


async def test_send_now_writes_at_once_unless_earlier_frames_are_queued():
    connection, written = connected()
    connection.send_now(b"first")
    assert written == [frame(b"first")]
    connection.send(b"second")
    connection.send_now(b"third")
    connection._flush()
    assert written[1:] == [frame(b"second") + frame(b"third")]
    assert connection.sent_bytes == len(b"".join(written))


async def test_send_now_writes_nothing_while_the_socket_is_full():
    connection, written = connected()
    connection.pause_writing()
    connection.send_now(b"waits")
    assert written == []


async def test_nothing_is_written_to_a_closing_transport():
    connection, written = connected(is_closing=lambda: True)
    connection.send_now(b"lost")
    assert written == []


async def test_failed_send_now_is_logged_and_closes_the_connection(caplog):
    on_close = Mock()
    connection, _ = connected(on_close, write=Mock(side_effect=MemoryError))
    connection.send_now(b"frame")
    on_close.assert_called_once_with(connection, INTERNAL)
    assert any(record.exc_info for record in caplog.records)
