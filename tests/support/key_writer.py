"""A program that writes to a server while something else happens to it."""

import threading

from pyconsul.client import txn
from pyconsul.client.blocking import Client
from tests.support.seeds import seeded_random


class Writer:
    """Writes and deletes keys of its own until it is stopped. ``last``: the last value of each that there is."""

    def __init__(self, url: str, number: int, token: str = "") -> None:
        self.last: dict[str, bytes] = {}
        self.writes = 0
        self._url, self._number, self._token = url, number, token
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()

    def _run(self) -> None:
        chance = seeded_random(self._number)
        with Client(self._url, token=self._token) as client:
            while not self._stopped.is_set():
                key, value = f"live/{self._number}/{chance.randint(0, 300)}", str(self.writes).encode()
                if chance.random() < 0.3:
                    client.kv.delete(key)
                    self.last.pop(key, None)
                else:
                    client.transaction([txn.put(key, value, self.writes)])
                    self.last[key] = value
                self.writes += 1

    def has_written(self, count: int) -> bool:
        return self.writes >= count

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join()
