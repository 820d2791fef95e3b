"""Writes docs/compatibility.md, and the list of the recordings that are skipped or differ.

real_consul/test_listed_additions.py compares the page's added and missing endpoints and commands with Consul's source.
"""

from __future__ import annotations

import json
import sys
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path

from compat.replay.cli import exceptions
from compat.replay.cli.recordings import load
from compat.replay.replaying import AGENT, CATALOG, KV, files
from pyconsul.model.unsupported import MISSING_FEATURES, REGISTRATION, FeatureUse
from tests.support.paths import ROOT

PAGE = ROOT / "docs" / "compatibility.md"
EXCEPTIONS_PAGE = ROOT / "compat/replay/recordings/EXCEPTIONS.md"
NOT_PLAYED = {
    "agent-anti-entropy-slow": "takes minutes; unit tests cover it",
    "agent-metrics-slow": "an idle server counts nothing for a while",
}

TEMPLATE = """# Compatibility with Consul

<!-- Written by compat/replay/write_compatibility.py; do not edit. -->

pyconsul has the HTTP API, DNS interface, commands and configuration of Consul 1.16.1. This page lists what is missing,
what differs, what is added, and how that is tested.

## What is missing

| feature | what happens instead |
| --- | --- |
| xDS and the public gRPC API | The gRPC ports are closed. Only Consul's agents [configure proxies](#service-mesh) |
| cluster peering | `GET /v1/peerings` returns an empty list |
| API gateways, transparent proxies, virtual IPs | They are [accepted, but do not work](#accepted-with-a-warning) |
| WAN federation through mesh gateways | The servers must [reach each other directly](tutorial/several-datacenters.md) |
| the auth method `aws-iam` | It is refused. `kubernetes` and `jwt` work |
| cloud auto-join beyond `aws`, `gce` and `k8s` | The agent logs an error. Use [`exec=`](reference/cloud-auto-join.md) |
| some configuration keys | They have no effect. The [reference](reference/configuration.md) lists them |

These commands do not exist: `connect envoy`, `connect expose`, `connect proxy`, `connect redirect-traffic`, `peering`,
`services export` and `troubleshoot`.

These endpoints return 404: `/v1/peering`, `/v1/internal/federation-state`, `/v1/internal/federation-states`,
`/v1/internal/service-virtual-ip` and `/v1/internal/ui/exported-services`.

### Newer clients

Ordinary requests of newer client libraries work. What was added to Consul after 1.16.1 fails as it does there:

| a client asks for | what happens |
| --- | --- |
| `TCPUseTLS` in a check | An agent responds with 400. The catalog and transactions accept and ignore it |
| `Ports`, for a service with several | 400 |
| templated policies, `/v1/exported-services` | Their endpoints return 404 |
| `SessionName` in a catalog check's definition | It is accepted, but the check does not follow the session |

## Service mesh

A host that runs Envoy needs Consul's client agent, which works with pyconsul's servers.

| feature | Consul's agent | pyconsul's agent | test in `compat/real_consul/` |
| --- | --- | --- | --- |
| Envoy sidecars with intentions and resolvers | yes | no | `test_envoy.py` |
| terminating and ingress gateways; mesh gateways for traffic between datacenters | yes | no | `test_envoy.py` |
| reads of gateways' services, Connect instances and the topology | yes | yes | `test_mesh_views.py`, at a server |
| discovery chains with routers and splitters; central defaults | yes | yes | `test_config_entries.py`, at a server |
| DNS names under `connect.consul` and `ingress.consul` | yes | yes | `test_dns_datacenters.py`, at pyconsul's agents |

The tests send requests through Envoy 1.36.2, with and without ACLs. The settings of `jwt-provider` and `mesh`, and
Envoy's extensions, are passed on to Consul's agents, but not tested with traffic.
[Connect-native services](reference/http/mesh.md#connect) work with both agents.
Gateways have [a few differences](reference/gateways.md#differences-from-consul).

### Accepted with a warning

These config entries and registrations are stored, but do not work. The server's log, pyconsul's commands,
`pyconsul migrate -check` and restores warn of them. Consul's agents and commands show no warning.

| warning | caused by | remedy |
| --- | --- | --- |
{missing_features}

`sameness-group`, `control-plane-request-limit`, `bound-api-gateway`, and intentions with a `Peer` are refused.

## What differs on purpose

### Keys, sessions and HTTP

- Overwritten and deleted values [stay readable](../SECURITY.md#former-values-of-keys), by default for up to 30 days.
- A blocking query for a missing key wakes up only when that key is created. Consul also wakes it for some other keys.
- A blocking query at a server without a leader fails after about 10 s, unless it is `?stale`: the holder of a lock must
  learn that it may be cut off. In Consul, a query that already blocks goes on waiting.
- A session can lock at most 8,000 keys.
- A JSON body can have at most 20,000 values and, except for transactions, 2 MiB.
- A transaction or the renaming of a node is refused if it would remove more than 2,000 services, checks and sessions.
- HTTP that [allows request smuggling](decisions/0012-own-http-connection.md) gets 400: folded headers, bare line feeds,
  a space after a chunk's size, and a `Content-Length` that is empty, repeated or beside `Transfer-Encoding`.
- The API has no HTTP/2, also over HTTPS, where Consul's Go clients send all their requests on one connection. Here
  each concurrent request needs its own, so `limits.http_max_conns_per_client` is
  [up to 6,000 by default](reference/errors.md#limits-of-connections), not 200. Remove or raise a low value that was set
  for Consul. `migrate -print-config` leaves out the two defaults, 200 and 6,000.
- `acl policy update -rules ''` keeps the policy's rules, and warns. Consul removes them.
- A key may contain characters that are newer than Consul's Unicode tables. Consul answers 400.
- The transaction `[null]` counts as empty. Consul closes the connection.
- A client agent can create a session in another datacenter. Consul's refuses that.
- `/v1/operator/raft/transfer-leader` accepts PUT as well as POST.

### Agents and checks

- A server that joins two voters is promoted as soon as it has caught up. Consul waits for 10 s.
- `force-leave` of a running member returns once that is gossiped. By then the member has refuted it, and is `alive`
  again. Consul lists it as `leaving`.
- A server whose data directory is in use refuses to start. Consul waits indefinitely.
- When disks are full, writes fail with 503, and reads still work.
- A clone with the name and ID of a live node [cannot change the catalog](reference/repair.md#an-agent-cannot-sync).
- If a check's file is [damaged](reference/recovery.md#a-local-file-is-damaged), its service becomes critical.
- Checks [keep their status](design/agent-services.md#what-survives-a-restart) over a quick restart.
- A script check that times out obeys `failures_before_critical`. In Consul, it is critical at once.
- The differences in [rate limits](reference/limits.md#differences-from-consul),
  [metrics](reference/metrics.md#differences-from-consul) and [checks](design/agent-services.md) are listed separately.

### Addresses and TLS

- The client address `0.0.0.0` serves IPv4 and `::1`. In Consul, it also serves all other IPv6 addresses.
- If a server is unreachable from `bind_addr`, the agent warns and connects from another address. Consul fails.
- A join address without a port is tried at the configured port, and then at 8301 or 8302.
- An address template [keeps an earlier result](design/releases.md#address-templates-of-030) where a change would
  expose or disconnect the agent.
- Requests to a cloud's metadata service never use a [proxy](reference/outbound-http.md).
- Certificates with [some unusual extensions](reference/tls.md#extensions-of-certificates) are refused.

### ACLs

- A rule that denies `web` also denies `Web`, because the catalog ignores case in names. This applies to nodes,
  services, sessions and prepared queries.
- A level with capital letters, such as `"Deny"`, forbids what it would in lower case.
- Rules without effect cause [a warning](reference/access-control.md#mistakes-in-rules).
- A binding rule never matches by a comparison with a [missing claim](reference/auth-methods.md#missing-claims).
- Every request for a leaf certificate needs `service:write`, even if the certificate is cached.
- Registering a service or check also needs permission for the one that it replaces, and an alias check for its target.
- A client agent without `acl.enabled` forwards `/v1/acl/…` to the servers. Consul responds with 401.

### DNS

- If the address of a service or node is a host name, an AAAA query returns its AAAA records. Consul looks up A records.
- For a host with IPv4 and IPv6, ANY returns both addresses, and SRV the main one unless WAN translation applies. Consul
  prefers IPv6.
- With `use_cache` but no `cache_max_age`, a prepared query is served from the cache only during an outage. Consul
  serves it for days.
- Names and addresses that [strict resolvers reject](reference/dns.md#addresses-and-records) are replaced or left out.
- Large UDP answers are [rate-limited](reference/limits.md#requests), and no answer has more than 1,024 SRV records.
- A reverse lookup of an unknown address returns NXDOMAIN. Consul returns SERVFAIL.

### Commands

- Commands ignore `HTTP_PROXY` and `HTTPS_PROXY`, and report a redirect to another address instead of following it.
  The agent's address may end with a slash.
- `validate` also refuses what only the agent's start would refuse in Consul.
- `kv import`, `kv put -base64` and `services register` write nothing if their input is malformed.
- `operator raft list-peers -stale` works without a leader.
- `debug` captures profiles only with `-capture=pprof`.
- Snapshot files are readable only by their owner, because they contain the secrets of tokens.
- `lock` kills its child when it is killed itself, or cannot renew its session within the TTL. When it is stopped or
  loses the lock, it also ends the processes that the child leaves behind.
- Input files may have UTF-16, byte order marks and any line endings. What Consul silently drops or misreads is read or
  refused: a second `service` in JSON, everything after a missing comma, and durations without a unit.
- Writes to a key with `//`, `.` or `..` in its path are refused, whereas `consul kv delete app//x` reports success and
  deletes nothing. Reads and `kv import` use the cleaned path, as in Consul. To reach such a key, use a
  [transaction](reference/http/keys.md#transactions), or a shorter prefix (`-recurse app/`). Only the prefix reaches its
  history.

## Additions

### Added endpoints

The [HTTP reference](reference/http-api.md) describes them.

- Changes and history: `/v1/stream`, `/v1/history`, `/v1/undo`, `/v1/erase`.
- Operations: `/v1/status/ready`, `/v1/status/leaderless`, `/v1/operator/raft/verify`, `/v1/operator/top`,
  `/v1/openapi.json`.
- For the cache of client agents: `/v1/internal/connect/decisions`.
- For the web UI: `/v1/internal/acl/readable-keys`, `/v1/internal/ui/catalog-changes`, `/v1/internal/ui/check-history`,
  `/v1/internal/ui/docker-damages`, `/v1/internal/ui/health-summary`, `/v1/internal/ui/instance-search`,
  `/v1/internal/ui/sessions`.

### Added commands

The [command reference](reference/cli.md) describes them.

- Setup: `cluster up`, `migrate`, `secure`, `systemd`.
- Diagnosis: `debug wal`, `doctor`, `health`, `operator raft verify`, `ready`, `top`.
- Keys and backups: `kv follow`, `kv history`, `kv undo`, `snapshot agent`, `snapshot drill`.
- Docker: `docker check`, and `docker-network` with its subcommands.

### Added parameters, flags and settings

- Query parameters: `page-size` and `after` for lists of keys; `if-node` for maintenance and service deregistration.
- Flags: `kv get -at` and `kv delete -forget`; `-format=json` for `catalog`, `keyring`, `kv get`, `members`,
  `operator raft list-peers` and `operator usage instances`; `-datacenter` and `-stale` for `event`.
- [Settings](reference/configuration.md): `format_upgrade_delay`, `http_config.allow_pages_from`, `key_history`,
  `limits.quota_bytes`, `primary_datacenter_confirmed`, `raft_skip_entries`, `raft_verification`.

On a terminal, commands [give hints](reference/cli.md#syntax-environment-and-output), and use colours unless `NO_COLOR`
is set.

## How compatibility is tested

The tests replay {conversations:,} recorded HTTP conversations with Consul 1.16.1, and require the same status, headers,
body and index changes. Commands are compared with {commands:,} recordings, except for those that
`compat/replay/recordings/EXCEPTIONS.md` lists as skipped or different.

### Tested clients

| client | version | what is tested |
| --- | --- | --- |
| Go `github.com/hashicorp/consul/api` | 1.24.0 | its own tests (exceptions: `compat/clients/go_api/not_passing.py`) |
| Go `github.com/docker/libkv` | 0.2.1 | its own test suite, but no watches: they expect events without a change |
| Docker Engine (cluster store) | 20.10 | recorded conversations, and three real engines |
| Python `py-consul`, `python-consul2` | 1.8.0, 0.1.5 | KV, blocking queries, sessions, locks, txn, services, events |
| npm `consul` | 2.0.1 | keys, sessions, transactions, services, watches |
| Client agents of Consul | 1.16.1 | [with our servers](design/consul-rpc.md) |
| curl | any | all kinds of bodies, compression, HTTP/1.0, redirects |
| Resolvers of Node.js and Go | c-ares 1.34.8; Go 1.19 and later | SRV, A, AAAA and TXT lookups in generated catalogs |
| HAProxy, dnsmasq, unbound, Patroni | Debian 12's | the configurations in [their guides](README.md) |
| Prometheus, consul-template, Terraform | 2.45.6, 0.37.4, 1.5.7 | the configurations in [their guides](README.md) |

Go tests that start agents with Consul's `sdk/testutil` can use pyconsul under the name `consul`.

### Permissions

`compat/real_consul/test_permissions.py` sends 154 requests with 18 kinds of tokens over 27 routes to three datacenters
of pyconsul and three of Consul. CI runs 8,316 of the combinations, and `-m soak` all that Consul serves:

| outcome | combinations |
| --- | --: |
| The status and the names in the response are the same | 65,217 |
| **pyconsul grants more than Consul** | **0** |
| A local token of the primary gets 403 in a secondary. Consul treats it as a token without permissions | 920 |
| A prepared query that has its own token refuses a caller with an invalid token | 237 |
| DNS refuses a default token that is local to another datacenter | 212 |
| An intention or Connect DNS name that the token may not read is not found. Consul refuses the request | 156 |
| A subscription to the proxies of an unreadable service is refused. Consul returns an empty list | 132 |
| pyconsul responds with 403, and Consul with 500 | 48 |
| A request for the primary goes through the datacenter in `?dc=`, which refuses the primary's local tokens | 38 |

The test also [revokes permissions](reference/access-control.md#when-permissions-are-revoked) in seven ways during 1,224
blocking, cached or streaming reads. None of them receives a later change.
"""

EXCEPTIONS_TEMPLATE = """# Recordings that are skipped or differ

<!-- Written by compat/replay/write_compatibility.py; do not edit. -->

## Skipped HTTP conversations

| file | reason |
| --- | --- |
{skipped_conversations}

## Skipped commands

The tests in `compat/replay/cli/` run the recorded commands. They compare the exit code, the whole stdout and the first
line of stderr. Parts that vary are masked. Of an agent's log, only messages that scripts wait for are compared.

| group | number | reason |
| --- | --- | --- |
{skipped_commands}

## Commands that differ

| reason | recordings |
| --- | --- |
{different_commands}
"""


def _rows(rows: Iterable[Iterable[object]]) -> str:
    return "\n".join(f"| {' | '.join(map(str, row))} |" for row in rows)


def _use(use: FeatureUse) -> str:
    record = "a service" if use.kind == REGISTRATION else f"`{use.kind}`"
    return f"{record} with `{use.field}{use.value and ' = '}{use.value}`" if use.field else record


def _skipped_commands() -> Iterator[tuple[str, int, str]]:
    recordings = load()
    yield (
        "HTTPS",
        sum(each.setup.startswith("server tls1") for each in recordings),
        "the certificates of the recorded agents were not kept; `tests/process/security/test_https.py` covers HTTPS",
    )
    concurrent = sum(
        1
        for each in recordings
        if each.setup.startswith(exceptions.ONE_SERVER)
        and each.group in exceptions.ONE_SERVER_GROUPS
        and exceptions.NOT_ALONE.search(each.setup)
    )
    yield "lock and watch, with signals or other clients", concurrent, "covered by tests/unit/cli"
    refused = sum(1 for each in recordings if each.group == "agent" and each.stderr.strip())
    yield "agent, refused", refused, "covered by tests/unit/config/test_config_recordings.py"
    for reason, count in Counter(exceptions.AGENT_NOT_PLAYED.values()).items():
        yield "agent", count, reason


def _different_commands() -> Iterator[tuple[str, str]]:
    excepted = {
        **exceptions.ONE_SERVER_EXCEPTIONS,
        **exceptions.ACL_EXCEPTIONS,
        **exceptions.AGENT_EXCEPTIONS,
        **exceptions.MESH_EXCEPTIONS,
        **exceptions.PLAIN_EXCEPTIONS,
        **exceptions.THREE_SERVER_EXCEPTIONS,
        **exceptions.TWO_DATACENTER_EXCEPTIONS,
    }
    titles: dict[str, list[str]] = {}
    for title, reason in sorted(excepted.items()):
        titles.setdefault(reason, []).append(f"`{title}`")
    yield from ((reason, ", ".join(those)) for reason, those in titles.items())
    snapshots = sum(each.group == "snapshot" for each in load())
    yield "their files are not recorded; unit tests have the texts", f"those of `snapshot` ({snapshots})"
    yield "pyconsul has other commands", "those that show the list of commands"


def pages() -> dict[Path, str]:
    """The text of each generated file."""
    conversations = {
        scenario["name"]
        for folder in (KV, AGENT, CATALOG)
        for file in set(files(folder)) - NOT_PLAYED.keys()
        for scenario in json.loads((folder / f"{file}.json").read_text())
    }
    missing = _rows((effect, ", ".join(map(_use, uses)), remedy) for effect, remedy, uses in MISSING_FEATURES)
    return {
        PAGE: TEMPLATE.format(missing_features=missing, conversations=len(conversations), commands=len(load())),
        EXCEPTIONS_PAGE: EXCEPTIONS_TEMPLATE.format(
            skipped_conversations=_rows(sorted(NOT_PLAYED.items())),
            skipped_commands=_rows(_skipped_commands()),
            different_commands=_rows(_different_commands()),
        ),
    }


if __name__ == "__main__":
    for path, text in pages().items():
        path.write_text(text, "utf-8")
        sys.stdout.write(f"written: {path}\n")
