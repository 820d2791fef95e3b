"""Docker checks, against a socket that speaks as an engine does."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from aiohttp import web

from pyconsul.errors import CallerError
from pyconsul.local.check_docker import run_docker
from pyconsul.local.check_runner import must_be_runnable
from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import CRITICAL, PASSING, WARNING

LONG_S = 60.0


def piece(stream: int, data: bytes) -> bytes:
    return bytes([stream, 0, 0, 0]) + len(data).to_bytes(4, "big") + data


async def make(request: web.Request) -> web.Response:
    asked = await request.json()
    if request.match_info["name"] != "db 1":
        return web.json_response({"message": "No such container: none"}, status=404)
    return web.json_response({"Id": asked["Cmd"][0]}, status=201)


async def start(request: web.Request) -> web.Response:
    assert await request.json() == {"Detach": False, "Tty": False}
    return web.Response(body=piece(1, b"out ") + piece(2, b"err"), content_type="application/vnd.docker.raw-stream")


async def inspect(request: web.Request) -> web.Response:
    code = request.match_info["id"]
    return web.json_response({"ID": code, "Running": False, "ExitCode": None if code == "lost" else int(code)})


@pytest.fixture(params=[("1.41", "1.12", "/v1.41"), ("1.60", "1.55", "/v1.55"), ("1.60", "1.24", "/v1.51"), None])
async def engine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, request: pytest.FixtureRequest
) -> AsyncIterator[None]:
    """Its programs are called as they end: "0", "1". It knows one version of the API only, or does not say which."""
    newest, oldest, known = request.param or ("", "", "")

    async def tell_versions(request: web.Request) -> web.Response:
        if not known:
            return web.Response(status=403)
        return web.json_response({"Version": "29.0.0", "ApiVersion": newest, "MinAPIVersion": oldest, "Os": "linux"})

    app = web.Application()
    app.add_routes(
        [
            web.get("/version", tell_versions),
            web.post(known + "/containers/{name}/exec", make),
            web.post(known + "/exec/{id}/start", start),
            web.get(known + "/exec/{id}/json", inspect),
        ]
    )
    runner = web.AppRunner(app)
    await runner.setup()
    await web.UnixSite(runner, str(tmp_path / "docker.sock")).start()
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/docker.sock")
    yield
    await runner.cleanup()


@pytest.mark.usefixtures("engine")
@pytest.mark.parametrize(("code", "status"), [("0", PASSING), ("1", WARNING), ("2", CRITICAL)])
async def test_docker_check_exit_code_0_is_passing_1_is_warning_and_2_is_critical(code: str, status: str) -> None:
    definition = CheckDefinition(docker_container_id="db 1", script_args=[code])
    assert await run_docker(definition, LONG_S) == (status, "out err")


@pytest.mark.usefixtures("engine")
async def test_docker_api_error_or_missing_exit_code_is_critical_with_the_cause() -> None:
    status, output = await run_docker(CheckDefinition(docker_container_id="none", script_args=["0"]), LONG_S)
    assert status == CRITICAL and output.startswith("exec failed for container none: status 404: ")
    status, output = await run_docker(CheckDefinition(docker_container_id="db 1", script_args=["lost"]), LONG_S)
    assert status == CRITICAL and "does not tell how the program ended" in output


async def test_a_docker_check_is_critical_without_an_engine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    definition = CheckDefinition(docker_container_id="db", script_args=["0"])
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    assert (await run_docker(definition, LONG_S))[0] == CRITICAL
    monkeypatch.setenv("DOCKER_HOST", "ssh://elsewhere")
    with pytest.raises(CallerError, match="cannot run docker checks: unable to parse docker host `ssh://elsewhere`"):
        must_be_runnable(definition, scripts_enabled=True)
    with pytest.raises(CallerError, match="Scripts are disabled"):
        must_be_runnable(definition, scripts_enabled=False)
