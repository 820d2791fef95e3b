"""Writes docs/compatibility-cli.md from what the recordings' tests leave out or except; a test checks it."""

from __future__ import annotations

from collections import Counter

from compat.cli import exceptions
from compat.cli.recordings import load
from tests.support.paths import ROOT

PAGE = ROOT / "docs" / "compatibility-cli.md"

HEAD = """# Compatibility of the command line

<!-- Written by compat/cli/write_page.py; do not edit. -->

pyconsul has the commands of Consul. They print the same text as Consul 1.16.1, which is compared with {count}
recordings of it.

## What is missing

| command | what happens instead |
| --- | --- |
| `debug` | captures profiles with `-capture=pprof` only |
| `connect envoy`, `connect proxy`, `connect expose` | unknown: pyconsul configures no proxies |
| `services export`, `peering`, `troubleshoot` | are unknown commands |
| all | `HTTP_PROXY` and `HTTPS_PROXY` have no effect, and redirects to other addresses are reported, not followed |

## Additions

- `-format=json` for every list. On a terminal: colours (unless `NO_COLOR` is set), a remedy with each error, and a
  question before `kv delete -recurse` deletes everything.
- Suggestions for mistyped commands; completion for bash, zsh and fish.
- `cluster up`, `debug wal`, `docker check`, `docker-network`, `doctor`, `health`, `migrate`, `secure`,
  `snapshot drill`, `systemd`.
- Only their owner can read snapshot files, because they hold the secrets of tokens. Consul lets everybody read them.
- A slash at the end of an agent's address does no harm.
- `lock` kills its child process when it is killed itself, or when it could not renew its session within the TTL.
- `lock` also ends what its child leaves behind, when it is told to stop or has lost the lock.
- Text files may be in UTF-16, with byte order marks and with the line ends of any system. Mistakes in them are named
  with their position, and the frequent ones with their remedy.
- What Consul drops or misreads silently is read or refused: the second `service` of a JSON file, everything
  after a missing comma, durations without a unit (`ConnectTimeout = 15`).

## What differs on purpose

Agents redirect a path with `//`, `.` or `..` to the cleaned one. Consul's commands follow with a read, so that
`consul kv delete app//x` reports success and deletes nothing. pyconsul's commands refuse every such write. Reads follow
the redirect, and `kv import` cleans the names of keys, both as in Consul.

A key with such a name is reached by a [transaction](reference/http-api.md#transactions), or with all keys of a shorter
prefix: `-recurse app/`. Only the latter reaches its history.

## How it is tested

The tests in `compat/cli/` run the recorded commands. They compare the exit code, the whole stdout and the first line of
stderr. Parts that vary are masked. Of an agent's log, only messages that scripts wait for are compared.

"""


def page() -> str:
    recordings = load()
    groups = Counter(recording.group for recording in recordings)
    lines = [HEAD.format(count=len(recordings)), "## Recordings that are not used\n\n| group | number | reason |\n"]
    lines.append("| --- | --- | --- |\n")
    tls = sum(1 for recording in recordings if recording.setup.startswith("server tls1"))
    why = "the certificates of the recorded agents were not kept; `tests/process/test_https.py` covers HTTPS"
    lines.append(f"| HTTPS | {tls} | {why} |\n")
    company = sum(
        1
        for recording in recordings
        if recording.setup.startswith(exceptions.ONE_SERVER)
        and recording.group in exceptions.ONE_SERVER_GROUPS
        and exceptions.NOT_ALONE.search(recording.setup)
    )
    lines.append(f"| lock and watch, with signals or other clients | {company} | covered by tests/unit/cli |\n")
    refused = sum(1 for recording in recordings if recording.group == "agent" and recording.stderr.strip())
    lines.append(f"| agent, refused | {refused} | covered by tests/unit/config/test_config_recordings.py |\n")
    for why, count in Counter(exceptions.AGENT_NOT_PLAYED.values()).items():
        lines.append(f"| agent | {count} | {why} |\n")
    lines.append("\n## Recordings that differ\n\n| reason | recordings |\n| --- | --- |\n")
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
    for title, why in sorted(excepted.items()):
        titles.setdefault(why, []).append(f"`{title}`")
    lines += [f"| {why} | {', '.join(those)} |\n" for why, those in titles.items()]
    snapshots = groups["snapshot"]
    lines.append(f"| their files are not recorded; unit tests have the texts | those of `snapshot` ({snapshots}) |\n")
    lines.append("| pyconsul has other commands | those that show the list of commands |\n")
    return "".join(lines)


if __name__ == "__main__":
    PAGE.write_text(page(), "utf-8")
