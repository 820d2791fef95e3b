"""Creates the parts that both ``open_server`` and ``open_client`` need."""

from collections.abc import Callable, Iterable

from pyconsul.acl.resolver import Resolver
from pyconsul.agent.context import AgentContext
from pyconsul.agent.local_node import own_node
from pyconsul.agent.operations import AgentOperations
from pyconsul.agent.settings import gossip_config
from pyconsul.agent.ui import open_ui
from pyconsul.agent.user_events import UserEvents
from pyconsul.api.app import App, Serve
from pyconsul.api.context import Api, ServerParts
from pyconsul.api.endpoint import Route
from pyconsul.gossip.pool.pool import GossipPool
from pyconsul.local.cluster import CatalogAccess
from pyconsul.local.last_run import LastRun
from pyconsul.local.persistence import LocalFiles
from pyconsul.local.services import LocalServices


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
    return App(api, routes, serve, open_ui(api, context.logger))
