"""The records in which the agent stores its services and checks (persistence.py)."""

import msgspec

from pyconsul.local.definitions import CheckDefinition
from pyconsul.model.catalog import Service

FORMAT = 1


class SavedService(msgspec.Struct):
    """A stored service, with the ACL token that registered it (``secret``).

    ``format`` is increased when the meaning of the other fields changes.
    """

    service: Service
    format: int = FORMAT
    secret: str = ""
    not_for_consul: int = msgspec.field(default=0, name="Token")
    """Makes Consul skip the file, as in ``SavedCheck``."""

    @property
    def id(self) -> str:
        return self.service.id


class SavedCheck(msgspec.Struct):
    """A stored check with its last saved status and output."""

    definition: CheckDefinition
    status: str
    output: str
    kind: str
    format: int = FORMAT
    not_for_consul: int = msgspec.field(default=0, name="Token")
    """Makes Consul skip the file, because it expects a string under this name.

    After a return to Consul, its agent reads every file in the folder, and crashes on one that decodes without a check.
    """

    @property
    def id(self) -> str:
        return self.definition.check_id


class SavedReport(msgspec.Struct):
    """The last update of a TTL check. ``until``: when its TTL expires, in whole seconds since 1970."""

    check_id: str
    status: str
    output: str
    until: float
    format: int = FORMAT

    @property
    def id(self) -> str:
        return self.check_id
