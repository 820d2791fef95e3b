"""A plugin for pytest: skips what needs Linux, or more loopback addresses than 127.0.0.1, where these are lacking.

A test that binds such an address itself, or takes an ``AddressBlock``, needs no mark.
"""

import errno
import sys
from collections.abc import Generator

import pytest

from pyconsul.system.loopback import is_missing

NEEDS_LINUX = "needs Linux"
NEEDS_ADDRESSES = "needs more loopback addresses than 127.0.0.1; Linux has all of 127.0.0.0/8"
LACKS_ADDRESSES = is_missing("127.254.254.254")


def pytest_configure() -> None:
    if sys.platform == "darwin":  # a terminal allows 256 open files
        from pyconsul.system.descriptors import raise_limit

        raise_limit()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if sys.platform != "linux" and item.get_closest_marker("linux"):
            item.add_marker(pytest.mark.skip(reason=NEEDS_LINUX), append=False)
        elif LACKS_ADDRESSES and item.get_closest_marker("loopback_addresses"):
            item.add_marker(pytest.mark.skip(reason=NEEDS_ADDRESSES), append=False)


def is_about_missing_address(error: BaseException | None) -> bool:
    while error is not None and getattr(error, "errno", None) != errno.EADDRNOTAVAIL:
        error = error.__cause__ or error.__context__
    return error is not None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call() -> Generator[None]:
    try:
        return (yield)
    except Exception as error:
        if LACKS_ADDRESSES and is_about_missing_address(error):
            pytest.skip(NEEDS_ADDRESSES)
        raise


pytest_runtest_setup = pytest_runtest_call
