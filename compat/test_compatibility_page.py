"""The page about compatibility says what the replay found."""

from compat.replaying import AGENT, AGENT_FILES, files
from compat.write_compatibility import NOT_PLAYED, PAGE, page


def test_the_page_is_current() -> None:
    assert PAGE.read_text() == page(), "run python -m compat.write_compatibility"


def test_no_recording_is_left_out_silently() -> None:
    assert set(files(AGENT)) == {*AGENT_FILES, "agent-cluster", *NOT_PLAYED}
