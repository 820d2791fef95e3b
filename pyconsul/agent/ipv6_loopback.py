"""Reports a failure to open the extra listener on ``::1`` that accompanies ``0.0.0.0``. The agent runs without it.

Nothing is reported on a host without IPv6.
"""

import errno
import logging

from pyconsul.config.addresses import ListenAddress
from pyconsul.system.log import pairs
from pyconsul.system.oserrors import errno_text

NO_IPV6 = (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL, errno.EPROTONOSUPPORT)
NOT_SERVED = 'Cannot listen on ::1 beside 0.0.0.0. Clients of this host must name 127.0.0.1, not "localhost"'


def log_unavailable(logger: logging.Logger, address: ListenAddress, network: str, error: OSError) -> None:
    if error.errno not in NO_IPV6:
        logger.warning(NOT_SERVED, extra=pairs(address=address, network=network, error=errno_text(error)))
