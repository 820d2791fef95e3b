"""Serves the web page from its built files in ``dist``. Its sources are in ``ui/``; see docs/design/ui.md."""
