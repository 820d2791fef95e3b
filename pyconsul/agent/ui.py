"""Finds the files of the web UI, if it is enabled."""

import logging
from pathlib import Path

from pyconsul.api.app import WebUi
from pyconsul.api.context import Api
from pyconsul.errors import ConfigError
from pyconsul.system.log import pairs


def open_ui(api: Api, logger: logging.Logger) -> WebUi | None:
    config, ui = api.config, api.config.ui
    if not ui.is_served:
        return None
    from pyconsul.api.ui.files import BuiltFiles, FolderFiles
    from pyconsul.api.ui.handler import UiHandler

    dashboard = ui.dashboard_url_templates.get("service", "")
    try:
        files = (
            FolderFiles(Path(ui.dir))
            if ui.dir
            else BuiltFiles(ui.content_path, config.datacenter, service_dashboard=dashboard)
        )
    except ConfigError as error:  # A checkout may lack the built UI. The rest of the agent still works.
        logger.error("Cannot serve the web page", extra=pairs(error=error))
        return None
    return UiHandler(files, ui.content_path, api, by_token=config.acl.enabled)
