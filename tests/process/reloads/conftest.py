import pytest

from tests.kit.processes import AddressBlock
from tests.process.reloads.kit import write_certificates


@pytest.fixture
def addresses():
    block = AddressBlock()
    yield [block.address(1), block.address(2)]
    block.release()


@pytest.fixture(scope="session")
def certificate_folder(tmp_path_factory):
    write_certificates(folder := tmp_path_factory.mktemp("certificates"))
    return folder


@pytest.fixture(autouse=True)
def among_certificates(certificate_folder, monkeypatch):
    monkeypatch.chdir(certificate_folder)
