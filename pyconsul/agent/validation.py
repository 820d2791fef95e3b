"""Validates a configuration, as far as that is possible without starting an agent.

Startup, reload, ``pyconsul.Server`` and the command ``validate`` all use these checks, so they agree.
"""

from itertools import chain
from pathlib import Path

import msgspec

from pyconsul.agent.definition_validation import validate_definitions
from pyconsul.agent.definitions import configured_checks, configured_services
from pyconsul.agent.dns import dns_settings
from pyconsul.agent.http_listeners import socket_owner
from pyconsul.agent.node_id import check_node_id
from pyconsul.agent.settings import bootstrap_entries
from pyconsul.agent.watches.plans import plans_of
from pyconsul.codec.redact import redacted_errors
from pyconsul.config.checks import check_protection, check_setup, check_start
from pyconsul.config.runtime_config import RuntimeConfig
from pyconsul.errors import CallerError, ConfigError, StorageError
from pyconsul.local.check_runner import PROBES
from pyconsul.local.instance_limit import limit_configured
from pyconsul.local.persistence import LocalFiles
from pyconsul.local.services import reject_orphan_checks
from pyconsul.local.shared_check_ids import checks_in_files, shared_id_warnings
from pyconsul.logs.agent_log import facility_of

NEEDS_FLAG = (
    "These files have script checks and do not allow them: the agent starts only with -enable-local-script-checks or "
    "-enable-script-checks"
)


@redacted_errors()
def check_before_banner(config: RuntimeConfig) -> None:
    """Validates the config entries, services and checks of a configuration. Raises ConfigError.

    An agent prints such an error on stderr, before it has printed its banner or started its log.
    """
    for _ in bootstrap_entries(config):
        pass
    validate_definitions(config)


@redacted_errors()
def check_after_banner(config: RuntimeConfig) -> None:
    """Validates the settings whose errors an agent logs as ``Error starting agent``. Raises ConfigError."""
    check_start(config)
    check_protection(config)
    plans_of(config.watches)
    dns_settings(config)
    if any(listen.unix for listen in (*config.addresses.http, *config.addresses.https)):
        socket_owner(config.unix_sockets)


def check_all(config: RuntimeConfig) -> list[str]:
    """Validates a configuration for ``pyconsul validate``, and returns warnings. Raises ConfigError.

    This includes what an agent checks only while it starts its components.
    """
    check_setup(config)
    check_before_banner(config)
    check_node_id(config.node_id)
    facility_of(config.log)
    check_after_banner(config)
    with_flag = msgspec.structs.replace(config, enable_local_script_checks=True)
    services, checks = configured_services(with_flag, {}), configured_checks(with_flag)
    known = {service.id for service, _ in services}
    files = LocalFiles(Path(config.data_dir))
    try:
        if any(check.service_id not in ("", *known) for check in checks):
            known.update(service.id for service in files.load()[0])
        reject_orphan_checks(checks, known, files)
        limit_configured(services, checks)
    except (CallerError, StorageError) as error:
        raise ConfigError(str(error)) from error
    kinds = {check.kind for check in chain(checks, *(own for _, own in services))}
    has_scripts = any(PROBES[kind].is_script for kind in kinds & PROBES.keys())
    warnings = [*config.warnings, *plans_of(config.watches)[1], *shared_id_warnings(checks_in_files(services, checks))]
    if has_scripts and not config.enable_local_script_checks:
        warnings.append(NEEDS_FLAG)
    return warnings
