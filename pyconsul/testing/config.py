"""Builds agent configurations for tests that run only parts of an agent."""

from __future__ import annotations

import json

from msgspec.structs import replace

from pyconsul.api.app import App
from pyconsul.api.limits import HttpSettings
from pyconsul.codec.duration import SECOND
from pyconsul.config.build import read
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.config.sections import HttpConfig, Limits
from pyconsul.config.setting import matching_fields
from pyconsul.net.http.settings import ServerSettings

Settings = RuntimeConfig | HttpSettings


def agent_config(**keys: object) -> RuntimeConfig:
    """Returns the runtime configuration of an agent whose configuration file has these keys."""
    return read(["-bind=127.0.0.1", "-data-dir=unused", "-node=local", "-hcl", json.dumps(keys)])


def config_of(settings: Settings | None) -> RuntimeConfig:
    """Converts a test's settings to a ``RuntimeConfig``. None gives the default configuration."""
    if isinstance(settings, RuntimeConfig):
        return settings
    config = agent_config()
    if settings is None:
        return config
    http = {
        name: tuple(each) if isinstance(each, list) else each
        for name, each in matching_fields(HttpConfig, settings).items()
    }
    return replace(
        config,
        **matching_fields(RuntimeConfig, settings),
        http=replace(config.http, **http),
        limits=replace(config.limits, **matching_fields(Limits, settings)),
        ui=replace(config.ui, enabled=settings.ui_enabled),
        connect=replace(config.connect, enabled=settings.connect_enabled),
        acl=replace(
            config.acl,
            enabled=settings.acl_default_policy != "allow",
            default_policy=settings.acl_default_policy,
            down_policy=settings.acl_down_policy,
            enable_key_list_policy=settings.acl_key_list_policy,
        ),
        dev=settings.dev_mode,
        session_ttl_min_seconds=settings.session_ttl_min_ns / SECOND,
        default_query_seconds=settings.default_query_time_ns / SECOND,
        max_query_seconds=settings.max_query_time_ns / SECOND,
    )


def apply_settings(app: App, settings: Settings) -> None:
    """Applies settings to the HTTP application, including the HttpSettings limits that have no configuration key."""
    if isinstance(settings, HttpSettings):
        app.api.other_body_max = settings.other_body_max
    App.configure(app, config_of(settings))
    if isinstance(settings, HttpSettings):
        app.settings = ServerSettings(**matching_fields(ServerSettings, settings))
