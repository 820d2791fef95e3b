"""Consul's own command line gets from pyconsul's agents what it gets from Consul's."""

import os
import re
import shlex
import subprocess
from functools import partial
from ipaddress import ip_address
from pathlib import Path

import pytest

from tests.kit.processes import AgentProcess, call_api, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(2400)]  # Consul may have to be built

COMMANDS = """
kv put a/b 1; kv put -flags=5 a/c x; kv put -base64 a/d MQ==; kv get -detailed a/b; kv get -recurse a/; kv get -keys a/
kv get none; kv get -base64 a/c; kv export a/; kv delete a/b; kv put -cas -modify-index=0 a/b 2
kv put -cas -modify-index=1 a/b 2; kv delete -cas -modify-index=1 a/b; kv delete -recurse a/
members; members -wan; members -status=failed; catalog datacenters; catalog nodes; catalog nodes -service=none; maint
services register -name=db -port=5432 -tag=x -meta=a=b; catalog services -tags; catalog nodes -service=db
maint -enable -reason=r; maint; maint -disable; maint -enable -service=db; maint -disable -service=db
services deregister -id=db; services deregister -id=db
acl policy create -name=p1 -rules='key_prefix "" { policy="read" }'; acl policy list; acl policy read -name=p1
acl policy update -name=p1 -description=e; acl role create -name=r1 -policy-name=p1 -service-identity=web; acl role list
acl token create -policy-name=p1 -role-name=r1 -description=t -accessor=11111111-0000-4000-8000-000000000001
acl token read -id=11111111-0000-4000-8000-000000000001 -expanded; acl token read -self
acl token clone -id=11111111-0000-4000-8000-000000000001; acl token delete -id=11111111-0000-4000-8000-000000000001
acl role delete -name=r1; acl policy delete -name=p1; acl auth-method list; acl binding-rule list; acl bootstrap
intention create -allow a b; intention create a b; intention create -replace -deny a b; intention list
intention get a b; intention match b; intention check a b; intention delete a b; intention delete a b
config list -kind=service-defaults
connect ca get-config; operator raft list-peers; operator autopilot get-config; operator raft transfer-leader
operator autopilot set-config -max-trailing-logs=300; operator raft remove-peer -address=1.2.3.4:8300
event -name=deploy payload; watch -type=event -name=deploy; watch -type=key -key=none; watch -type=connect_roots
rtt ${node}; keyring -list; reload; join 127.0.0.9; force-leave none; logout; peering list; validate none
snapshot save ${folder}/one.snap; kv put after 1; snapshot restore ${folder}/one.snap; kv get after
lock -verbose lk echo locked; lock -n=2 sem echo two; exec -node=${node} echo hi; leave
"""
NOT_AS_IN_1_12 = ("acl policy list", "logout")
"""Consul 1.12 has one built-in policy less, and gives no reason when it refuses a logout."""


def run_all(agent: AgentProcess, folder: Path, consul: str) -> dict[str, str]:
    """What each command says, without what is the agent's own."""
    folder.mkdir()
    said: dict[str, str] = {}
    environment = {"PATH": os.defpath, "CONSUL_HTTP_ADDR": agent.http_url, "CONSUL_HTTP_TOKEN": agent.token}
    environment["CHECKPOINT_DISABLE"] = "1"
    own = rf"{agent.name}|{re.escape(agent.address)}|{re.escape(str(folder))}|{ip_address(agent.address).packed.hex()}"
    for number, command in enumerate(re.split(r";|\n", COMMANDS.strip())):
        words = shlex.split(command.replace("${node}", agent.name).replace("${folder}", str(folder)))
        done = subprocess.run(
            [consul, *words], env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=60
        )
        text = re.sub(rf"{own}|\b[0-9a-f]{{8}}(-[0-9a-f-]{{27}})?\b|\d+", "…", done.stdout + done.stderr)
        if words[0] == "exec":  # it prints a node's output and its exit code in either order
            text = "\n".join(sorted(text.splitlines()))
        said[f"{number} {command.strip()}"] = f"{done.returncode}: {' '.join(text.split())}"
    return said


def test_consuls_cli_prints_the_same_output_against_pyconsul_as_against_consul(
    pair: tuple[AgentProcess, AgentProcess], tmp_path: Path, consul: str
) -> None:
    for agent in pair:  # rtt needs a coordinate, which an agent sends by itself only after 15 to 30 s
        own = call_api(agent, "GET", "/v1/agent/self")["Coord"]
        call_api(agent, "PUT", "/v1/coordinate/update", {"Node": agent.name, "Coord": own})
        wait_for(f"{agent.name} has a coordinate", partial(call_api, agent, "GET", "/v1/coordinate/nodes"))
    wanted, got = (run_all(agent, tmp_path / f"of-{agent.name}", consul) for agent in pair)
    wanted = {command: said for command, said in wanted.items() if not command.endswith(NOT_AS_IN_1_12)}
    different = [
        f"{each}\n    want {wanted[each]}\n    got  {got[each]}" for each in wanted if wanted[each] != got[each]
    ]
    assert not different, "\n".join(different)
