"""Writes docs/compatibility.md from the recordings. The replay fails if any of them differs."""

from __future__ import annotations

import json
import sys

from compat.replaying import AGENT, CATALOG, KV, files
from pyconsul.model.unsupported import MISSING_FEATURES, REGISTRATION, FeatureUse
from tests.support.paths import ROOT

PAGE = ROOT / "docs" / "compatibility.md"
NOT_PLAYED = {
    "agent-anti-entropy-slow": "takes minutes; unit tests cover it",
    "agent-metrics-slow": "an idle server counts nothing for a while",
}

HEAD = """# Compatibility

<!-- Written by compat/write_compatibility.py; do not edit. -->

pyconsul works with clients of Consul 1.16.1. This page lists what is missing, what differs, and how that is tested. For
the commands, see [Compatibility of the command line](compatibility-cli.md).

## What is missing

| feature | what happens instead |
| --- | --- |
| xDS | only Consul's client agents configure proxies: see [Service mesh](#service-mesh) |
| cluster peering | `GET /v1/peerings` returns an empty list; the other peering endpoints return 404 |
| gRPC | its ports are closed |
| some configuration keys | no effect; marked in the [reference](reference/configuration.md), with a warning |
| logins with `aws-iam` | refused; `kubernetes`, `jwt` are there |
| cloud auto-join beyond `aws`, `gce` and `k8s` | an error in the log: use [`exec=`](reference/cloud-auto-join.md) |
| WAN federation through mesh gateways | [the servers reach each other](tutorial/several-datacenters.md) |
| API gateways, transparent proxies, virtual IPs | [a warning](#accepted-with-a-warning) |

## Service mesh

What works with pyconsul's servers depends on the client agent of the host. The tests are in `compat/real_consul/`.

| part | Consul's agent | ours | test |
| --- | --- | --- | --- |
| Envoy sidecars with intentions and resolvers | yes | no | `test_envoy.py -k sidecars` |
| terminating gateways | yes | no | `test_envoy.py -k terminating` |
| ingress gateways, also with `*` | yes | no | `test_envoy.py -k ingress` |
| mesh gateways for traffic between datacenters | yes | no | `test_envoy.py -k mesh_gateways` |
| reads of gateways' services, Connect instances and the topology | yes | yes | `test_mesh_views.py`, at a server |
| discovery chains with routers and splitters; central defaults | yes | yes | `test_config_entries.py`, at a server |
| DNS names under `connect.consul` and `ingress.consul` | yes | yes | `test_dns_datacenters.py`, at our agents |

`test_envoy.py` sends requests through Envoy 1.36.2, with and without ACLs, and changes the mesh meanwhile.
`test_mesh_views.py` compares with Consul after each of 30 random changes: 10 such sequences in CI, and 290 more with
`-m soak`. [Gateways](design/gateways.md#differences-from-consul) lists what differs. The settings of `jwt-provider` and
`mesh`, and Envoy's extensions, are passed on to Consul's agents; no test here sends a request through them.
Services that use [Connect natively](reference/http-api.md#connect) need no proxy, and work with both agents.

### Accepted with a warning

These config entries and registrations are stored. pyconsul's commands print the warning, the server logs it, and
`pyconsul migrate -check` and restores report it (`test_unsupported.py`). Consul's agents and commands do not show it.

| what is missing | where it is asked for | remedy |
| --- | --- | --- |
MISSING_FEATURES

`sameness-group`, `control-plane-request-limit`, `bound-api-gateway`, and intentions with a `Peer` are refused.

## What differs on purpose

| situation | difference |
| --- | --- |
| an overwritten or deleted value | [stays readable](../SECURITY.md#former-values-of-keys) for 30 days |
| a blocking query of a missing key | returns only when the key is created. Consul also returns for some other keys |
| the third server of a cluster with two voters | gets its vote as soon as it has caught up; in Consul, after 10 s |
| `0.0.0.0` as a client address | serves [IPv4 and `::1`](reference/addresses.md); in Consul, all IPv6 addresses too |
| a server that cannot be reached from `bind_addr` | is dialed from another address, with a warning. Consul fails |
| an address to join without a port | is also tried at 8301 or 8302, after the configured port |
| a clone with the name and ID of a live node | [changes nothing](reference/repair.md#an-agent-cannot-sync) |
| a damaged file of a check | makes its service [critical](reference/repair.md#a-local-file-is-damaged) |
| an address template | [keeps its result of 0.3.0](reference/addresses.md#templates) where Consul's would do harm |
| a full disk | writes are refused with 503, reads still work |
| a [cached leaf certificate](design/agent-cache.md#without-servers) | needs `service:write` for each request |
| a binding rule that compares a [missing claim](reference/access-control.md#missing-claims) | grants nothing |
| [unusual extensions](reference/operator.md#extensions-of-certificates) in certificates | are refused, with a warning |
| `[null]` as a transaction | an empty transaction. Consul closes the connection |
| what a rule forbids on a node, service, session or query | is forbidden for `Web` and `web`: the catalog has one |
| a level with capital letters, such as `"Deny"` | forbids what it would in lower case |
| a session in another datacenter, requested at a client agent of ours | is created. Consul's client agents refuse it |
| rules without effect | come with [a warning](reference/access-control.md#mistakes-in-rules) |
| a service or check that an agent registers | needs permission for what it replaces, and for what an alias shows |
| DNS: AAAA of a service or node whose address is a host name | the name's AAAA records. Consul asks for A |
| DNS: a host with IPv4 and IPv6 | ANY gives both, and SRV without translation the main address. Consul prefers IPv6 |
| DNS: a prepared query with `use_cache`, without `cache_max_age` | is cached for outages only; in Consul for days |
| `/v1/acl/…` at a client agent without `acl.enabled` | is forwarded to the servers. Consul responds with 401 |
| a request to a cloud's metadata service | never takes a [proxy](reference/outbound-http.md). Consul's may |
| a script check that times out | obeys `failures_before_critical`. In Consul it is critical at once |
| DNS: an address that nobody has, below `arpa` | NXDOMAIN. Consul says SERVFAIL |
| a session that locks more than 8,000 keys | is refused the next one. Consul has no limit |
| a JSON body of more than 2 MiB or 20,000 values | is refused. Consul has no limit, except for keys |
| `PUT /v1/operator/raft/transfer-leader` | does what `POST` does. Consul has only that |
| a transaction, or a new name for a node, that would end over 2,000 services, checks and sessions | is refused |

`/v1/status/ready`, `/v1/openapi.json`, `/v1/internal/ui/sessions`, `/v1/internal/ui/docker-damages`,
`/v1/internal/ui/catalog-changes`, `/v1/stream`, the parameters `page-size` and `after` of `/v1/kv`,
`/v1/internal/ui/health-summary`, `/v1/internal/ui/check-history`,
`/v1/internal/ui/instance-search`, `/v1/internal/acl/readable-keys` and `/v1/internal/connect/decisions` are additions.

## Tested clients

The tests in `compat/` run these with a real agent:

| client | version | what is tested |
| --- | --- | --- |
| Go `github.com/hashicorp/consul/api` | 1.24.0 | its own test suite (exceptions: `compat/go_api/not_passing.py`) |
| Go `github.com/docker/libkv` | 0.2.1 | its own test suite, but no watches: they expect events without a change |
| Docker Engine (cluster store) | 20.10 | recorded conversations, and three real engines |
| Python `py-consul`, `python-consul2` | 1.8.0, 0.1.5 | KV, blocking queries, sessions, locks, txn, services, events |
| npm `consul` | 2.0.1 | keys, sessions, transactions, services, watches |
| Client agents of Consul | 1.16.1 | [with our servers](design/consul-agents.md) |
| curl | any | all kinds of bodies, compression, HTTP/1.0, redirects |
| HAProxy, dnsmasq, unbound, Patroni | Debian 12's | as [shown](../README.md#what-you-can-do-with-it) |
| Prometheus, consul-template, Terraform | 2.45.6, 0.37.4, 1.5.7 | as [shown](../README.md#what-you-can-do-with-it) |

## Permissions

`compat/real_consul/test_permissions.py` compares three of our datacenters with three of Consul's: 18 kinds of
tokens, 154 requests, and 27 routes (a server, our client agent or Consul's, in each datacenter for each datacenter).
One secondary replicates tokens, and one does not. CI takes 8,316 of the cells; `python3 dev.py test -s -m soak
compat/real_consul/test_permissions.py` takes all that Consul serves:

| outcome | cells |
| --- | --: |
| the same status, and the same names of data | 65,217 |
| **gives more than Consul** | **0** |
| a local token of the primary gets 403 in a secondary, where Consul takes it for a token without permissions | 920 |
| a prepared query with a token of its own is refused to an invalid token | 237 |
| DNS refuses a default token that is local to another datacenter | 212 |
| what may not be read is not found, where Consul refuses | 156 |
| following the proxies of a service that may not be read is refused, where Consul gives none | 132 |
| 403, where Consul says 500 | 48 |
| a request for the primary goes through the datacenter in `?dc=`, where the primary's local tokens are not valid | 38 |

The same test [revokes permissions](reference/access-control.md#when-permissions-are-revoked) in seven ways while 1,224
reads are blocked, cached or subscribed to. None of them gets a later change.

## Recorded conversations

The tests send recorded requests to pyconsul and compare the responses with those of Consul 1.16.1: status, headers,
body, and how indexes change (`compat/README.md`).

"""


def _use(use: FeatureUse) -> str:
    record = "a service" if use.kind == REGISTRATION else f"`{use.kind}`"
    return f"{record} with `{use.field}{use.value and ' = '}{use.value}`" if use.field else record


def page() -> str:
    """The text of the page."""
    names = {
        scenario["name"]
        for folder in (KV, AGENT, CATALOG)
        for file in set(files(folder)) - NOT_PLAYED.keys()
        for scenario in json.loads((folder / f"{file}.json").read_text())
    }
    rows = (f"| {effect} | {', '.join(map(_use, uses))} | {remedy} |" for effect, remedy, uses in MISSING_FEATURES)
    head = HEAD.replace("MISSING_FEATURES", "\n".join(rows))
    lines = [head, f"All {len(names)} recordings give the same responses. These are not used:\n\n"]
    lines.append("| file | reason |\n| --- | --- |\n")
    lines += [f"| {name} | {why} |\n" for name, why in sorted(NOT_PLAYED.items())]
    return "".join(lines)


if __name__ == "__main__":
    PAGE.write_text(page())
    sys.stdout.write(f"written: {PAGE}\n")
