"""Checks that a server in memory has taken its settings."""

import pytest

import pyconsul


def assert_limit_of_ten_bytes(address):
    with pyconsul.Client(address) as client:
        client.kv["a"] = "x" * 10
        with pytest.raises(pyconsul.StatusError) as refused:
            client.kv["a"] = "x" * 11
    assert refused.value.code == 413
