"""The page about compatibility says what the replay found."""

from compat.replay.replaying import AGENT, AGENT_FILES, files
from compat.replay.write_compatibility import NOT_PLAYED, pages


def test_committed_compatibility_and_exceptions_pages_equal_their_generated_text() -> None:
    for path, text in pages().items():
        assert path.read_text("utf-8") == text, "run python -m compat.replay.write_compatibility"


def test_every_agent_recording_file_is_replayed_or_listed_as_skipped() -> None:
    assert set(files(AGENT)) == {*AGENT_FILES, "agent-cluster", *NOT_PLAYED}
