"""A real Prometheus, on the address of an agent."""

import json
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.kit.processes import AgentProcess, running


@contextmanager
def prometheus(agent: AgentProcess, folder: Path, config: str) -> Iterator[str]:
    """Its address, while it runs."""
    file = folder / "prometheus.yml"
    file.write_text(config)
    address = f"{agent.address}:9090"
    flags = [f"--config.file={file}", f"--storage.tsdb.path={folder / 'series'}", f"--web.listen-address={address}"]
    with running(["prometheus", *flags], folder / "prometheus.log"):
        yield f"http://{address}"


def ask(address: str, query: str) -> list[Any]:
    """The result of a query; empty while Prometheus is not there yet."""
    try:
        with urllib.request.urlopen(f"{address}/api/v1/query?{urllib.parse.urlencode({'query': query})}") as answer:
            found: list[Any] = json.load(answer)["data"]["result"]
    except urllib.error.HTTPError as error:
        with error:
            if error.code != 503:
                raise ValueError(f"Prometheus refuses {query}: {error.read()!r}") from error
        return []
    except urllib.error.URLError:
        return []
    return found
