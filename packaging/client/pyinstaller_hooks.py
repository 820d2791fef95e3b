"""The entry point through which PyInstaller finds the hooks of pyconsul-client."""

from pathlib import Path


def hook_folders() -> list[str]:
    return [str(Path(__file__).parent)]
