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
what differs, what is added, and how that is tested. If you come from Consul, check these points first:

- Some features are [missing](#what-is-missing), above all the configuration of Envoy proxies, and cluster peering.
- Overwritten and deleted values of keys [stay readable](#keys-sessions-and-http) for a time.
- The API has [no HTTP/2](#keys-sessions-and-http), so clients that use HTTPS open more connections.

## What is missing

| feature | what happens instead |
| --- | --- |
| xDS, by which Envoy gets its configuration, and the public gRPC API | \
The gRPC ports are closed. Run [Consul's client agent](#service-mesh) on hosts with Envoy |
| cluster peering, which shares services between independent clusters | `GET /v1/peerings` returns an empty list |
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

Ordinary requests of newer client libraries work. If a client asks for a feature that Consul added after 1.16.1,
pyconsul responds as Consul 1.16.1 does:

| a client asks for | what happens |
| --- | --- |
| `TCPUseTLS` in a check | `/v1/agent/` responds with 400. `/v1/catalog/` and transactions ignore the field |
| `Ports`, to register a service with several ports | The response is 400 |
| templated policies, `/v1/exported-services` | Their endpoints return 404 |
| `SessionName` in a catalog check's definition | It is accepted, but the check does not follow the session |

## Service mesh

The service mesh, also called Connect, secures the connections between services with mutual TLS. Usually an Envoy proxy
runs beside each service. pyconsul's agent cannot configure Envoy, so a host that runs Envoy needs Consul's client
agent, which works with pyconsul's servers. The table shows what works with each agent.

| feature | Consul's agent | pyconsul's agent |
| --- | --- | --- |
| running Envoy sidecars, with intentions and resolvers | yes | no |
| running terminating and ingress gateways, and mesh gateways for traffic between datacenters | yes | no |
| reading a gateway's services, a service's proxies, and which services call each other (the topology) | yes | yes |
| reading a service's routing rules (its discovery chain, with routers and splitters) and central defaults | yes | yes |
| DNS names under `connect.consul` and `ingress.consul` | yes | yes |

Traffic is tested with Envoy 1.36.2 at agents of Consul 1.12.9, with and without ACLs. The config entries `jwt-provider`
and `mesh`, and Envoy's extensions, are passed on to Consul's agents, but not tested with traffic.
[Connect-native services](reference/http/mesh.md#connect), which need no proxy, work with both agents.
Gateways have [a few differences](reference/gateways.md#differences-from-consul).

### Accepted with a warning

These config entries and registrations are stored, but do not work. The server's log, pyconsul's commands,
`pyconsul migrate -check` and restores warn of them. Consul's agents and commands show no warning.

A *transparent proxy* intercepts a service's outgoing connections, whereas an ordinary proxy has a list of the services
that it calls, its *upstreams*. *Permissive mTLS* also admits callers from outside the mesh. A *destination* is an
address outside the mesh that services reach through a transparent proxy.

| warning | caused by | remedy |
| --- | --- | --- |
{missing_features}

The table's `service-intentions` with `Sources.Peer` can come only from a snapshot of Consul, or from a primary
datacenter that runs Consul. pyconsul refuses to write such an entry itself. It also refuses the config entries
`sameness-group`, `control-plane-request-limit` and `bound-api-gateway`.

## What differs on purpose

### Keys, sessions and HTTP

- Overwritten and deleted values [stay readable](../SECURITY.md#former-values-of-keys), by default for up to 30 days.
- A blocking query for a missing key wakes up only when that key is created. Consul also wakes it for some other keys.
- A blocking query at a server without a leader fails after about 10 s, unless it is `?stale`. So a program that
  watches the key of its lock learns that it may be cut off. In Consul, a query that already blocks goes on waiting.
- A session can lock at most 8,000 keys.
- A JSON body can contain at most 20,000 JSON values. It can have at most 2 MiB, except that transactions have
  [their own size limit](reference/http/conventions.md#size-limits-and-timeouts).
- A transaction or the renaming of a node is refused if it would remove more than 2,000 services, checks and sessions.
  `/v1/catalog/deregister` has no such limit.
- A request gets 400 if its form allows request smuggling, in which a proxy and the agent disagree on where a request
  ends. This applies to folded headers, bare line feeds, a space after a chunk's size, and a `Content-Length` that is
  empty, repeated or beside `Transfer-Encoding`.
- The API has no HTTP/2, not even over HTTPS. With Consul, Go clients use HTTP/2 over HTTPS to send all their requests
  on one connection. With pyconsul, each concurrent request needs its own connection. The default of
  `limits.http_max_conns_per_client` is therefore [up to 6,000](reference/errors.md#limits-of-connections), not 200.
  Remove or raise a low value that was set for Consul. `pyconsul migrate -print-config` omits Consul's default, 200.
- `acl policy update -rules ''` keeps the policy's rules, and warns. Consul removes them.
- A key may contain characters that are newer than Consul's Unicode tables. Consul answers 400.
- The transaction `[null]` counts as empty. Consul closes the connection.
- A client agent can create a session in another datacenter. Consul's client agent refuses that.
- `/v1/operator/raft/transfer-leader` accepts PUT as well as POST.

### Agents and checks

- A new server is [promoted to a voter](reference/autopilot.md#promotion-of-new-servers) as soon as it has caught up,
  if that makes the number of voters odd, as with the third server. Consul waits for 10 s.
- `force-leave` does not remove a member that is still running. When the request returns, the member is listed as
  `alive`, whereas Consul lists it as `leaving`.
- A server whose data directory is in use refuses to start. Consul waits indefinitely.
- When disks are full, [writes fail](guarantees.md#writes) with 503 or 500, and reads still work.
- An agent that has the name and ID of a live node, such as one on a cloned machine,
  [cannot change the catalog](reference/repair.md#an-agent-cannot-sync). In Consul, it removes the live node's services.
- If the file in which the agent has saved a check is [damaged](reference/recovery.md#a-local-file-is-damaged), the
  check's service becomes critical.
- Checks keep their status when their agent restarts, so that a quick restart does not end sessions. After a stop of
  over 15 s, the check's first result replaces the stored status, regardless of `failures_before_critical`. After a
  leave or a reboot, checks start as critical. In all cases, a TTL check keeps its last update unless that has expired.
- An HTTP check stops reading a body at 16 MiB.
- An HTTP check whose URL has no host, as in `http://:8080/`, connects to `127.0.0.1`.
- If an HTTP check defines the header `host`, `user-agent` or `authorization` in lower case, that header replaces the
  agent's own. Consul sends both.
- A script check that times out obeys `failures_before_critical`. In Consul, it is critical at once.
- The differences in [rate limits](reference/limits.md#differences-from-consul) and
  [metrics](reference/metrics.md#differences-from-consul) are listed separately.

### Addresses and TLS

- With `client_addr` set to `0.0.0.0`, the agent listens on all IPv4 addresses and on `::1`. Consul also listens on all
  other IPv6 addresses.
- If a server is unreachable from `bind_addr`, the agent warns and connects from another address. Consul fails.
- A join address without a port is tried at the configured port, and then at 8301 (LAN) or 8302 (WAN).
- A few [address templates](reference/addresses.md#templates) give another address than in Consul. The agent and
  `validate` [warn of them](reference/upgrading.md#address-templates-of-030).
- Requests to a cloud's metadata service never use a [proxy](reference/outbound-http.md).
- Certificates with [some unusual extensions](reference/tls.md#extensions-of-certificates) are refused.

### ACLs

- A rule that denies `web` also denies `Web`, because the catalog ignores case in names. This applies to nodes,
  services, sessions and prepared queries.
- `policy = "Deny"` with a capital letter denies like `"deny"`. In Consul, any other rule for the same name takes
  precedence over it. `operator = "Read"` forbids writing, whereas Consul ignores that rule.
- Rules without effect cause [a warning](reference/access-control.md#mistakes-in-rules).
- At a login, binding rules decide which permissions the new token gets, by comparing the fields (claims) of a JWT. A
  comparison with a [missing claim](reference/auth-methods.md#missing-claims) never makes a rule apply, not even with
  `!=`. In Consul, it can.
- Every request for a service's mesh certificate needs `service:write`, even if the certificate is cached.
- If a registration replaces a service or check with the same ID, the token also needs permission for the replaced one.
- Registering an alias check also needs permission for the service or node whose health it mirrors.
- A client agent without `acl.enabled` forwards `/v1/acl/…` to the servers. Consul responds with 401.
- pyconsul refuses [a few more kinds of requests](#permissions), most of them with an invalid or local token.

### DNS

- If the address of a service or node is a host name, an AAAA query returns its AAAA records. Consul looks up A records.
- For a host with both IPv4 and IPv6, an ANY query returns both addresses. An SRV query returns the host's registered
  `Address`, unless the agent translates it to a WAN address. Consul prefers IPv6.
- With `dns_config.use_cache` but no `cache_max_age`, each DNS question executes a prepared query again, and the cached
  result is used only during an outage. Consul serves the cached result for days.
- Names and addresses that [strict resolvers reject](reference/dns.md#addresses-and-records) are replaced or left out.
- Large UDP answers are [rate-limited](reference/limits.md#requests), and no answer has more than 1,024 SRV records.
- A reverse lookup of an unknown address returns NXDOMAIN. Consul returns SERVFAIL.

### Commands

- Commands ignore `HTTP_PROXY` and `HTTPS_PROXY`, and report a redirect to another address instead of following it.
  The agent's address may end with a slash.
- `validate` also finds the errors in a configuration that Consul finds only when the agent starts.
- `kv import`, `kv put -base64` and `services register` write nothing if their input is malformed.
- `operator raft list-peers -stale` works without a leader.
- `debug` captures profiles only with `-capture=pprof`.
- Snapshot files are readable only by their owner, because they contain the secrets of tokens.
- `lock` kills its child process if `lock` is killed, or cannot renew its session within the TTL. If `lock` is asked to
  stop, or loses the lock, it also ends the processes that the child leaves behind.
- Input files may have UTF-16, byte order marks and any line endings.
- If a JSON file has `service` twice, both count, whereas Consul silently drops the first. A missing comma in JSON is an
  error, whereas Consul drops everything after it. A duration without a unit is an error too.
- Commands refuse to write or delete a key with `//`, `.` or `..` in its path, whereas `consul kv delete app//x` reports
  success and deletes nothing. As in Consul, reads and `kv import` clean the path, so that `app//x` means `app/x`.
  To reach such a key, use a [transaction](reference/http/keys.md#transactions), or a shorter prefix (`-recurse app/`).
  The key's history can be reached only by such a prefix.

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
| Go `github.com/docker/libkv` | 0.2.1 | its own tests, except those of watches, \
which expect a watch to fire although nothing has changed |
| Docker Engine (cluster store) | 20.10 | recorded conversations, and three real engines |
| Python `py-consul`, `python-consul2` | 1.8.0, 0.1.5 | KV, blocking queries, sessions, locks, txn, services, events |
| npm `consul` | 2.0.1 | keys, sessions, transactions, services, watches |
| Client agents of Consul | 1.7.3, 1.8.7, 1.10.3, 1.12.9 | real agents with pyconsul's servers |
| Client agents of Consul | 1.16.1 | recorded conversations. Real agents were last run with pyconsul 0.7.0 |
| curl | any | all kinds of bodies, compression, HTTP/1.0, redirects |
| Resolvers of Node.js and Go | c-ares 1.34.8; Go 1.19 and later | SRV, A, AAAA and TXT lookups in generated catalogs |
| HAProxy, dnsmasq, unbound, Patroni | Debian 12's | the configurations in [their guides](README.md) |
| Prometheus, consul-template, Terraform | 2.45.6, 0.37.4, 1.5.7 | the configurations in [their guides](README.md) |

Go tests that start agents with Consul's `sdk/testutil` can use pyconsul under the name `consul`.

### Permissions

pyconsul's ACLs were compared with those of Consul 1.16.1 in three federated datacenters, for many combinations of a
request, a token, the agent that takes the request, and the datacenter that it is for. A *local token* is valid only in
the datacenter that created it.

| outcome | combinations |
| --- | --: |
| Both give the same status, and the same names in the response | 65,217 |
| **pyconsul grants more than Consul** | **0** |
| In a secondary datacenter, pyconsul answers a local token of the primary with 403. \
Consul treats it as a token without permissions | 920 |
| pyconsul refuses a caller with an invalid token, even if the prepared query has its own token | 237 |
| pyconsul refuses a DNS question if the agent's default token is local to another datacenter | 212 |
| pyconsul reports an intention or Connect DNS name that the token may not read as not found. \
Consul refuses the request | 156 |
| pyconsul refuses a client agent's subscription to the proxies of a service that the token may not read. \
Consul returns an empty list | 132 |
| pyconsul responds with 403, and Consul with 500 | 48 |
| With a local token of the primary, pyconsul refuses a request whose `?dc=` names a secondary, \
even if only the primary handles that kind of request | 38 |

The comparison also [revokes permissions](reference/access-control.md#when-permissions-are-revoked) during blocking,
cached and streaming reads. No such read receives a change that is made after the revocation.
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
