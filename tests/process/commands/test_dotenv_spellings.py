"""The spellings that the manual advises for awkward values in a ``.env`` file, beside a real shell."""

import subprocess

from hypothesis import given
from hypothesis import strategies as st

from pyconsul_cli.keys.formats import parser_for


def as_advised(value):
    if "'" not in value and "\\\\" not in value and not value.endswith("\\"):
        return f"A='{value}'\n"
    escaped = value.replace("\\", "\\\\").replace('"', '\\"').replace("$", "${DOLLAR}")
    return f"DOLLAR='$'\nA=\"{escaped}\"\n"


@given(st.text("'\"\\${}An #=ü\n", max_size=10))
def test_any_value_that_is_spelt_as_advised_means_the_same_to_kv_sync_and_the_shell(value):
    text = as_advised(value)
    assert parser_for(".env")(text)["A"] == value
    assert subprocess.check_output(["sh", "-c", text + 'printf %s "$A"']).decode() == value
