"""The menu and the width of pages on a phone."""

from typing import Any

import pytest

from tests.support.browser_settings import PHONE
from tests.ui.site_under_test import BrowserTab

expect: Any = pytest.importorskip("playwright.sync_api", reason="playwright is not installed (extra ui-test)").expect
pytestmark = pytest.mark.slow


def test_the_menu_opens_in_sight_on_a_scrolled_page_and_closes_with_escape(phone: BrowserTab) -> None:
    page = phone.open("dc1/kv/many/")
    expect(page.get_by_role("link", name="key-0000", exact=True)).to_be_visible()
    page.mouse.wheel(0, 2000)
    page.wait_for_function("() => window.scrollY === 2000")
    button, menu = page.get_by_role("button", name="Menu"), page.get_by_role("navigation", name="Pages")
    box = button.bounding_box()
    page.mouse.click(box["x"] + 10, box["y"] + 10)  # the click of a locator would scroll
    expect(menu).to_be_in_viewport(ratio=1)
    assert page.evaluate("window.scrollY") == 2000
    page.keyboard.press("Escape")
    expect(menu).to_be_hidden()
    expect(button).to_be_focused()


@pytest.mark.parametrize("path", ["dc1/overview", "dc1/services", "dc1/search?q=web"])
def test_a_page_fits_a_phone_with_text_of_twice_the_size(phone: BrowserTab, path: str) -> None:
    page = phone.open(path)
    expect(page.locator(".card, [data-row]").first).to_be_visible()
    page.evaluate("document.documentElement.style.fontSize = '30px'")
    assert page.evaluate("document.documentElement.scrollWidth") <= PHONE["width"]
