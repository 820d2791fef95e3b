"""A browser tab with the page in it, and what must never happen there whatever the test does."""

from collections.abc import Iterator
from contextlib import contextmanager
from types import TracebackType
from typing import Any
from urllib.parse import urlsplit

from tests.support.browser_settings import DESKTOP, PHONE

WAIT_MS = 60_000
"""For everything that must come by itself. How soon is no matter of tests: the machine may be busy."""
SAFE_METHODS = ("GET", "HEAD")
BROWSERS_OWN = ("Failed to load resource", "The Cross-Origin-Opener-Policy header has been ignored")
ASKED = "/v1/internal/acl/authorize"  # a question, though it is a POST


class BrowserTab:
    """``open`` shows a path below the content path. Leaving the context fails on errors in the console, on reports of
    the security policy, on requests to another origin, and on a script of a stored value that ran."""

    def __init__(self, browser: Any, base: str, viewport: dict[str, int], scheme: str = "light", **more: Any) -> None:
        self.base = base
        self.context = browser.new_context(viewport=viewport, color_scheme=scheme, **more)
        self.context.set_default_timeout(WAIT_MS)
        self.page = self.context.new_page()
        self.problems: list[str] = []
        self.writes: list[str] = []
        self.failed: list[str] = []
        """Answers that the browser lists as errors in its console."""
        self.page.add_init_script(
            "document.addEventListener('securitypolicyviolation',"
            " (event) => console.error('policy: ' + event.violatedDirective + ' ' + event.blockedURI));"
        )
        self.page.on("console", self._console)
        self.page.on("pageerror", lambda error: self.problems.append(f"page error: {error}"))
        self.page.on("request", self._request)

    def _console(self, message: Any) -> None:
        # What the browser itself says of an answer may be right (a missing key, a stopped agent): tests look at
        # ``failed``. That plain HTTP does without one of the headers is no fault of the page.
        if message.type == "error" and message.text.startswith(BROWSERS_OWN[0]):
            self.failed.append(f"{message.text} {message.location['url']}")
        if message.type == "error" and not message.text.startswith(BROWSERS_OWN):
            self.problems.append(f"console: {message.text}")

    def _request(self, request: Any) -> None:
        if urlsplit(request.url).netloc != urlsplit(self.base).netloc:
            self.problems.append(f"request to another origin: {request.url}")
        if request.method not in SAFE_METHODS and urlsplit(request.url).path != ASKED:
            self.writes.append(f"{request.method} {request.url}")

    def open(self, path: str) -> Any:
        self.page.goto(f"{self.base}/ui/{path}")
        self.page.locator("h1").wait_for()
        return self.page

    @contextmanager
    def held_back(self, requests: str) -> Iterator[None]:
        """The answers to these requests come after the block, as on a slow machine."""
        held: list[Any] = []
        self.page.route(requests, held.append)
        yield
        for each in held:
            each.continue_()
        self.page.unroute(requests)

    def looks(self) -> Iterator[str]:
        """Shows the open page in both colour schemes, on a desktop and on a phone; gives the name of each."""
        for width, size in (("desktop", DESKTOP), ("phone", PHONE)):
            self.page.set_viewport_size(size)
            for scheme in ("light", "dark"):
                self.page.emulate_media(color_scheme=scheme)
                yield f"{width}-{scheme}"
        self.page.set_viewport_size(DESKTOP)

    @property
    def path(self) -> str:
        """What stands in the address bar, behind the content path."""
        return str(self.page.url).removeprefix(f"{self.base}/ui/")

    def main_text(self) -> str:
        return str(self.page.locator("main").inner_text())

    def __enter__(self) -> BrowserTab:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        hacked = None
        if kind is None and self.page.url.startswith("http"):
            hacked = self.page.evaluate("window.hacked")
        self.context.close()
        if kind is None:
            assert self.problems == []
            assert hacked is None, "a stored script ran"
