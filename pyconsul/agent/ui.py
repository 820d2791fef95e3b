"""Mounts the web UI on the HTTP API, if it is enabled."""

import logging
from pathlib import Path

from pyconsul.api.context import Api
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import ConfigError
from pyconsul.system.log import pairs


def mount_ui(api: Api, config: RuntimeConfig, logger: logging.Logger) -> None:
    ui = config.ui
    if not ui.is_served:
        return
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
        return
    api.ui_path = ui.content_path.encode()
    api.ui_handler = UiHandler(files, api, by_token=config.acl.enabled)
