"""Warns when root runs an agent on another user's data, as in a container whose entry point was replaced."""

import logging
import os
import shlex
from pathlib import Path

from pyconsul.agent.node_id import FILE_NAME
from pyconsul.system.log import pairs


def warn_of_other_owner(data_dir: Path, logger: logging.Logger) -> None:
    """Logs a warning if the agent runs as root and its data directory belongs to another user.

    The owner of the node ID's file is checked too, because the top directory of a volume often belongs to root.
    """
    if os.geteuid() != 0:
        return
    for path in filter(os.path.exists, (data_dir / FILE_NAME, data_dir)):
        if (owner := path.stat()).st_uid != 0:
            folder = shlex.quote(os.path.realpath(data_dir))  # The suggested chown -R would not follow a symlink.
            logger.warning(
                "This agent runs as root on another user's data. That user cannot read the new files, and so cannot "
                "start an agent here again. Stop the agent, give the files back, and run it as that user",
                extra=pairs(owner=owner.st_uid, remedy=f"chown -R {owner.st_uid}:{owner.st_gid} {folder}"),
            )
            return
