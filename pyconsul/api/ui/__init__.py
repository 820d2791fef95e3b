"""Serves the web UI from its built files in ``dist``. Its sources are in ``ui/``; see docs/design/ui.md.

The interface is ``handler.UiHandler``, with ``files.BuiltFiles`` or ``files.FolderFiles``.
"""
