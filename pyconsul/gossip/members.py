"""The members by name and by role, so that finding the servers does not mean searching thousands of members."""

from collections.abc import Collection

from pyconsul.gossip.member import Member


class Members(dict[str, Member]):
    """A dict of members by name, with an index by role.

    Only ``members[name] = member`` and ``del members[name]`` update the index, so do not change it in other ways.
    """

    def __init__(self) -> None:
        super().__init__()
        self._by_role: dict[str, dict[str, Member]] = {}

    def __setitem__(self, name: str, member: Member) -> None:
        before = self.get(name)
        role = member.tags.get("role", "")
        if before is not None and before.tags.get("role", "") != role:
            self._leave_role(before)
        super().__setitem__(name, member)
        self._by_role.setdefault(role, {})[name] = member

    def __delitem__(self, name: str) -> None:
        self._leave_role(self[name])
        super().__delitem__(name)

    def _leave_role(self, member: Member) -> None:
        role = member.tags.get("role", "")
        same = self._by_role[role]
        del same[member.name]
        if not same:
            del self._by_role[role]

    def of_role(self, role: str) -> Collection[Member]:
        """Returns the members with this ``role`` tag, in the order in which they got it."""
        return self._by_role.get(role, {}).values()
