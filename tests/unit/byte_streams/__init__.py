"""Failed assertions of the conversations show their values."""

import pytest

pytest.register_assert_rewrite("tests.unit.byte_streams.conversations")
