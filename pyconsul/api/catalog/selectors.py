"""Defines the selectors that ``?filter`` expressions can use on catalog records.

They are the records' own fields, plus fields such as ``PeerName`` that Consul has and that are always empty here.
"""

from pyconsul.codec.fields import Field, list_of, nested
from pyconsul.codec.filters import Filters, always_empty
from pyconsul.model.catalog import CHECK, INSTANCE, NODE, SERVICE

NODE_SCOPE = always_empty("Partition", "PeerName")
CHECK_SELECTORS = (*CHECK, *always_empty("PeerName"))
CHECKS = Field("Checks", "checks", list_of(nested(*CHECK_SELECTORS)))

NODE_FILTERS = Filters((*NODE, *NODE_SCOPE))
SERVICE_FILTERS = Filters(SERVICE)
INSTANCE_FILTERS = Filters((*INSTANCE, *always_empty("PeerName")))
CHECK_FILTERS = Filters(CHECK_SELECTORS)
HEALTH_FILTERS = Filters(
    (Field("Node", "node", nested(*NODE, *NODE_SCOPE)), Field("Service", "service", nested(*SERVICE)), CHECKS)
)
