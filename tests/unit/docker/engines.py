"""What Docker engines write, key by key in their order (as recorded), into a store that has real transactions."""

import json
import struct
from base64 import b64encode
from collections.abc import Collection, Iterator

from pyconsul.docker.damage import Damage
from pyconsul.docker.scan import Scan
from pyconsul.model.txn import KVOp, TxnResult
from pyconsul.state.fsm import commands
from pyconsul.state.fsm.apply import StateMachine
from pyconsul.state.store import Store

ROOT = "docker/network/v1.0/"
FLAGS = 3304740253564472344
FIRST_VXLAN_ID = 256
POOLS = "ipam/default/config/GlobalDefault/"
VXLAN = "idm/vxlan-id/"

Steps = Iterator[None]
"""Pauses after each write."""


def number_set(size: int, taken: Collection[int]) -> str:
    blocks = [0] * min(-(-size // 32), 64)
    for number in taken:
        blocks[number // 32] |= 0x80000000 >> number % 32
    rest = -(-size // 32) - len(blocks)
    runs = [struct.pack(">IQ", block, 1) for block in blocks] + ([struct.pack(">IQ", 0, rest)] if rest else [])
    return b64encode(struct.pack(">QQ", size, size - len(taken)) + b"".join(runs)).decode()


class Engines:
    """Any number of them: they share all they know. ``run(steps)`` lets a command finish."""

    def __init__(self) -> None:
        self.machine = StateMachine(Store())
        self.pools: dict[str, dict[str, object]] = {}
        self.vxlan_ids: dict[str, int] = {}
        self.taken: dict[str, set[int]] = {}
        for folder in ("network/", "endpoint_count/"):
            self.write(folder, None)

    def _do(self, command: commands.AnyCommand) -> object:
        return self.machine.apply_bytes(self.machine.applied_index + 1, commands.encode(command))

    def write(self, path: str, value: object) -> None:
        data = b"" if value is None else json.dumps(value, separators=(",", ":")).encode()
        assert self._do(commands.KVSet((ROOT + path).encode(), data, FLAGS)) is True

    def delete(self, path: str) -> None:
        self._do(commands.KVDelete((ROOT + path).encode()))

    def look(self) -> Scan:
        return Scan(ROOT, self.machine.store.kv.list(ROOT.encode()))

    def stored(self) -> dict[str, bytes]:
        return {
            entry.key.decode().removeprefix(ROOT): entry.value for entry in self.machine.store.kv.list(ROOT.encode())
        }

    def cure(self, damage: Damage) -> bool:
        """Whether the transaction was taken."""
        fields = [operation["KV"] for operation in damage.operations()]
        ops = [
            KVOp(f["Verb"], f["Key"].encode(), f.get("Value", b""), f.get("Flags", 0), f.get("Index", 0))
            for f in fields
        ]
        result = self._do(commands.Txn(list(ops)))
        assert isinstance(result, TxnResult)
        return not result.errors

    def _write_addresses(self, subnet: str) -> None:
        name = f"GlobalDefault/{subnet}"
        self.write(f"ipam/default/data/{name}/", {"id": name, "sequence": number_set(256, self.taken[subnet])})

    def write_vxlan_ids(self) -> None:
        taken = [number - FIRST_VXLAN_ID for number in self.vxlan_ids.values()]
        self.write(VXLAN, {"id": "vxlan-id", "sequence": number_set((1 << 24) - FIRST_VXLAN_ID, taken)})

    def _write_overlay(self, network: str, subnet: str) -> None:
        number = self.vxlan_ids.get(network, 0)
        subnets = [{"SubnetIP": subnet, "GwIP": "x", "Vni": number}]
        self.write(f"overlay/network/{network}/", {"mtu": 0, "secure": False, "subnets": subnets})

    def _write_network(self, network: str, subnet: str, in_delete: bool) -> None:
        info = json.dumps([{"IPAMData": "{}", "PoolID": f"GlobalDefault/{subnet}"}])
        fields = {"id": network, "name": f"net-{network}", "inDelete": in_delete, "ipamV4Info": info}
        self.write(f"network/{network}/", fields)

    def create(self, network: str, subnet: str) -> Steps:
        key = {"AddressSpace": "", "Subnet": "", "ChildSubnet": ""}
        self.pools[f"GlobalDefault/{subnet}"] = {"ParentKey": key, "Pool": subnet, "RefCount": 1}
        self.write(POOLS, {"Scope": "global", "Subnets": self.pools})
        yield
        self.taken[subnet] = {0, 255}
        self._write_addresses(subnet)
        yield
        self._write_overlay(network, subnet)
        yield
        self.write(f"endpoint_count/{network}/", {"Count": 0})
        yield
        self._write_network(network, subnet, in_delete=False)

    def start(self, network: str, subnet: str, endpoint: int) -> Steps:
        self.taken[subnet].add(endpoint + 1)
        self._write_addresses(subnet)
        yield
        self.write(f"endpoint/{network}/{endpoint}/", {"id": str(endpoint)})
        yield
        self._change_count(network, 1)
        yield
        if network not in self.vxlan_ids:
            self.vxlan_ids[network] = next(n for n in range(256, 999) if n not in self.vxlan_ids.values())
            self.write_vxlan_ids()
            yield
            self._write_overlay(network, subnet)

    def stop(self, network: str, subnet: str, endpoint: int) -> Steps:
        self.delete(f"endpoint/{network}/{endpoint}/")
        yield
        self.taken[subnet].discard(endpoint + 1)
        self._write_addresses(subnet)
        yield
        self._change_count(network, -1)

    def _change_count(self, network: str, by: int) -> None:
        path = f"endpoint_count/{network}/"
        self.write(path, {"Count": json.loads(self.stored()[path])["Count"] + by})

    def remove(self, network: str, subnet: str) -> Steps:
        self._write_network(network, subnet, in_delete=True)
        yield
        del self.pools[f"GlobalDefault/{subnet}"]
        self.write(POOLS, {"Scope": "global", "Subnets": self.pools})
        yield
        self.delete(f"ipam/default/data/GlobalDefault/{subnet}/")
        yield
        self.delete(f"overlay/network/{network}/")
        yield
        if self.vxlan_ids.pop(network, None):
            self.write_vxlan_ids()
            yield
        self.delete(f"endpoint_count/{network}/")
        yield
        self.delete(f"network/{network}/")


def run(steps: Steps) -> None:
    for _ in steps:
        pass
