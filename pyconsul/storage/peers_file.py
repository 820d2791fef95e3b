"""``raft/peers.json``: recovers a cluster that has permanently lost quorum (docs/operate/recovery.md)."""

from pathlib import Path

import msgspec

from pyconsul.codec.json_text import parse_json
from pyconsul.codec.text import decode_text
from pyconsul.errors import CallerError, ConfigError
from pyconsul.raft.config import checked
from pyconsul.raft.messages import Configuration, Server
from pyconsul.storage.files import Files, Guard, read_part
from pyconsul.storage.text_file import TextFile

NAME = "peers.json"
UNUSED_NAME = "peers.json.unused"
INFO_NAME = "peers.info"
BYTES_MAX = 1 << 20
VALID_SECONDS = 3600.0
"""How long ``peers.json`` counts after it was written. An older file is taken for a forgotten one."""

INFO = """\
For the day on which most servers of this cluster are lost and will not come back.

1. Stop all servers that are left.
2. In this folder of each of them, write a file peers.json that names exactly those servers. It must be the same on all:

   [
     {"id": "adf4238a-882b-9ddc-4a9d-5b6758e4159e", "address": "10.1.0.1:8300", "non_voter": false},
     {"id": "8b6dda82-3103-11e7-93ae-92361f002671", "address": "10.1.0.2:8300", "non_voter": false}
   ]

   id is what the file node-id in the data directory of that server says, address its server port. non_voter may be
   left out.
3. Start them within an hour: a server does not use an older peers.json. Each takes over the list, says so in its log,
   and deletes the file.

Everything in the log of a server counts as agreed upon from then on, also what the lost majority never confirmed.
Keep the servers that you leave out switched off until their raft folders are moved away. If enough of them run, they
go on as a second cluster, which accepts writes and grants the same locks.
"""


class _Peer(msgspec.Struct):
    id: str
    address: str
    non_voter: bool = False


def _peer(item: object) -> _Peer:
    """Parses one server entry of ``peers.json``.

    Field names are case-insensitive, and unknown fields are ignored, as in Consul.

    Raises msgspec.ValidationError, also for a field ``voter``, which would be mistaken for ``non_voter``.
    """
    fields = {name.lower(): value for name, value in item.items()} if isinstance(item, dict) else item
    if isinstance(fields, dict) and "voter" in fields:
        raise msgspec.ValidationError("Object contains unknown field `voter`")
    return msgspec.convert(fields, _Peer)


class PeersFile:
    """The file ``peers.json`` in the Raft directory."""

    def __init__(self, folder: Path, files: Files) -> None:
        self.path = folder / NAME
        self._info = TextFile(folder / INFO_NAME, files)
        self._files = files
        self._guard = Guard()

    def explain(self) -> None:
        """Writes recovery instructions to ``peers.info``, unless that file exists. Raises StorageError on failure."""
        with self._guard.reading(self.path.parent):
            names = self._files.names(self.path.parent)
        if INFO_NAME not in names:
            self._info.write(INFO)

    def read(self) -> Configuration | None:
        """Returns the Raft configuration in ``peers.json``, or None if there is no such file.

        Raises ConfigError if the file is invalid, and StorageError if it cannot be read.
        """
        with self._guard.reading(self.path):
            try:
                data = read_part(self._files, self.path, BYTES_MAX)
            except FileNotFoundError:
                return None
        try:
            found = parse_json(decode_text(data))
        except ConfigError as error:
            raise ConfigError(f"{self.path}: {error}") from error
        try:
            peers = [_peer(item) for item in msgspec.convert(found, list[object])]
            return checked(Configuration(tuple(Server(each.id, each.address, not each.non_voter) for each in peers)))
        except (msgspec.MsgspecError, CallerError) as error:
            raise ConfigError(
                f'{self.path}: {error}: it must be a list of objects with "id" and "address" (see {INFO_NAME} there)'
            ) from error

    def is_expired(self) -> bool:
        """Returns whether ``peers.json`` is too old to count, or is dated as far ahead. Raises StorageError."""
        with self._guard.reading(self.path):
            return abs(self._files.age_seconds(self.path)) > VALID_SECONDS

    def set_aside(self) -> Path:
        """Renames ``peers.json`` durably, so that no later start uses it. Returns the new path. Raises StorageError."""
        unused = self.path.with_name(UNUSED_NAME)
        with self._guard.final("rename", self.path):
            self._files.rename(self.path, unused)
            self._files.sync_dir(self.path.parent)
        return unused

    def remove(self) -> None:
        """Deletes ``peers.json`` durably. Raises StorageError on failure."""
        with self._guard.final("remove", self.path):
            self._files.remove(self.path)
            self._files.sync_dir(self.path.parent)
