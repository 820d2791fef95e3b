"""One API server for all tests in this folder."""

from collections.abc import Iterator

import pytest

from compat.platforms.kubernetes.api_server import ApiServer, api_server


@pytest.fixture(scope="package")
def kubernetes(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ApiServer]:
    """Tests keep apart by namespaces."""
    with api_server(tmp_path_factory.mktemp("kubernetes")) as server:
        yield server
