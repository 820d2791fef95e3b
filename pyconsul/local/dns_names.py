"""Warns of service names and tags that are not discoverable over DNS."""

import logging

from pyconsul.codec.dns_label import dns_label_warning
from pyconsul.model.catalog import Service


def warn_of_names(service: Service, logger: logging.Logger) -> None:
    text = dns_label_warning("Service name", service.service)
    if text:
        logger.warning(text)
    for tag in service.tags or ():
        text = dns_label_warning("Service tag", tag)
        if text:
            logger.debug(text)
