"""HTTPS against OpenSSL's client, which can do what that of Python cannot."""

import asyncio
import shutil
from asyncio.subprocess import PIPE, STDOUT

import pytest

from tests.support.https_port import Files, Start, files, https_port

__all__ = ["files", "https_port"]


@pytest.mark.linux  # it reads OpenSSL's output, and the openssl of macOS is LibreSSL
async def test_tls_renegotiation_is_refused(https_port: Start, files: Files) -> None:
    """Renegotiation would cost the server far more than the client."""
    if shutil.which("openssl") is None:
        pytest.skip("openssl is not on this machine")
    async with https_port(files.part("server")) as here:
        command = ["openssl", "s_client", "-tls1_2", "-connect", f"127.0.0.1:{here.port}"]
        client = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE, stderr=STDOUT)
        assert client.stdin is not None and client.stdout is not None
        while b"Verify return code" not in await client.stdout.readline():
            pass
        client.stdin.write(b"R\n")  # asks for it
        said = await client.stdout.read()
        assert b"no renegotiation" in said.lower(), said
        await client.wait()
