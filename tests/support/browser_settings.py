"""Which browser the tests of the page drive, how it is started, and in which sizes."""

import os
import shutil

CHROMIUM = os.environ.get("PYCONSUL_TEST_CHROMIUM") or shutil.which("chromium-headless-shell") or "/usr/bin/chromium"
"""The headless shell opens no window for each test, and so takes half of the processor time."""
FLAGS = [
    "--no-sandbox",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--accept-lang=en-US,en",  # agents know browsers by this header, which the headless shell leaves out
    "--host-resolver-rules=MAP ui.test 127.0.0.1",
]
DESKTOP = {"width": 1280, "height": 800}
PHONE = {"width": 390, "height": 844}
