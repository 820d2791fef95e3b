"""Creates the parts that both ``open_server`` and ``open_client`` need."""

import logging
from collections.abc import Callable, Iterable
from pathlib import Path

from pyconsul.acl.resolver import Resolver
from pyconsul.agent.context import AgentContext
from pyconsul.agent.local_node import own_node
from pyconsul.agent.operations import AgentOperations
from pyconsul.agent.settings import gossip_config
from pyconsul.agent.user_events import UserEvents
from pyconsul.api.app import App, Serve, WebUi
from pyconsul.api.context import Api, ServerParts
from pyconsul.api.endpoint import Route
from pyconsul.errors import ConfigError
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local.cluster import CatalogAccess
from pyconsul.local.last_run import LastRun
from pyconsul.local.persistence import LocalFiles
from pyconsul.local.services import LocalServices
from pyconsul.system.log import pairs


def open_pool(context: AgentContext, *, wan: bool) -> GossipPool:
    """Returns a gossip pool that is not started, and stores its keyring. Raises ConfigError or StorageError."""
    settings = gossip_config(context.config, context.node_id, context.data_dir, context.logger, wan)
    return GossipPool(settings, context.clock, context.random, context.role_logger, context.metrics)


def local_services(context: AgentContext, catalog: CatalogAccess, lan: GossipPool) -> LocalServices:
    config, data_dir, clock = context.config, context.data_dir, context.clock
    return LocalServices(
        context.state, catalog, lan, lambda: own_node(context.config, context.node_id), clock, context.random,
        context.logger, None if config.dev else LocalFiles(data_dir), config.enable_script_checks,
        None if config.dev else LastRun(data_dir, clock), context.metrics,
    )  # fmt: skip


def open_app(
    context: AgentContext, operations: AgentOperations, events: UserEvents, resolver: Resolver | None,
    make_server_parts: Callable[[Api], ServerParts | None], routes: Iterable[Route], serve: Serve,
) -> App:  # fmt: skip
    """Returns the agent's single API application, with the web UI if that is enabled."""
    api = Api(
        operations, context.config, events.buffer, context.clock, context.random, context.metrics,
        make_server_parts=make_server_parts, resolver=resolver, tokens=context.tokens, logs=context.environment.logs,
    )  # fmt: skip
    return App(api, routes, serve, _open_ui(api, context.logger))


def _open_ui(api: Api, logger: logging.Logger) -> WebUi | None:
    """Returns the handler of the web UI, or None if the UI is disabled or its files are missing."""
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
