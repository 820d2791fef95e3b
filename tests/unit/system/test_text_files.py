from pathlib import Path

import pytest

from pyconsul.errors import ConfigError
from pyconsul.system.text_files import read_data, read_text


def test_read_text_drops_the_bom_and_carriage_returns_and_read_data_keeps_them(tmp_path: Path) -> None:
    file = tmp_path / "notepad.txt"
    file.write_bytes(b"\xef\xbb\xbfa\r\n")
    assert read_text(file) == "a\n"
    assert read_data(file) == b"\xef\xbb\xbfa\r\n"


def test_read_text_error_includes_the_path_for_invalid_utf8_or_an_oversized_file(tmp_path: Path) -> None:
    file = tmp_path / "old.hcl"
    file.write_bytes(b"a = 1\nb = '\xfc'\n")
    with pytest.raises(ConfigError, match=rf"^failed to parse {file}: At 2:6: illegal UTF-8 encoding"):
        read_text(file)
    with pytest.raises(ConfigError, match=f"^failed to parse {file}: larger than 3 bytes$"):
        read_text(file, limit=3)
    with pytest.raises(FileNotFoundError):
        read_text(tmp_path / "none")
