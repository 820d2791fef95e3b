"""``pyconsul migrate -snapshot``: moves a cluster's whole state by saving a snapshot and restoring it on the target.

Writes to the source during the transfer do not reach the target, so the command reports how long the transfer took.
"""

import asyncio
import time
from collections.abc import Container

from pyconsul.client.http import error_texts
from pyconsul.client.http.client import Client
from pyconsul.client.http.errors import StatusError
from pyconsul.client.http.settings import Settings
from pyconsul_cli.command import CommandError, Context
from pyconsul_cli.commands.snapshot import DROP_FLAG, download, upload
from pyconsul_cli.migration.cluster import inspect_cluster, require_permissions
from pyconsul_cli.migration.cluster_client import ClusterClient
from pyconsul_cli.migration.diff import difference
from pyconsul_cli.migration.settings_check import compare_key_history, compare_settings
from pyconsul_cli.migration.state_check import CANNOT_BE_RESTORED, check_state, is_newest
from pyconsul_cli.migration.verdict import Verdict
from pyconsul_cli.progress import ProgressLine
from pyconsul_cli.temporary_file import temporary_file


async def move(context: Context, source: Settings, target: Settings) -> int:
    """Replaces the target's state with a snapshot of the source, compares both, and returns the exit code.

    With -check, it only reports what the move would lose. Raises CommandError if the checks or the user refuse the
    move, and ClientError if a request fails.
    """
    verdict = _check(source, target, context.flags.boolean(DROP_FLAG.name))
    verdict.report(context)
    if context.flags.boolean("check"):
        return verdict.end_check(context)
    old, new = ClusterClient(source, ""), ClusterClient(target, "")
    try:
        if not context.flags.boolean("overwrite") and (data := await _data_of(new)):
            context.out(f"The whole state of {new.url} is replaced, with its {', '.join(data)}.")
            if not context.confirm():
                raise CommandError("Nothing was changed. -overwrite replaces the state without a question.")
        begun = time.monotonic()
        await _transfer_in_thread(context, Client(source), Client(target), verdict.notes + verdict.losses)
        took_seconds = time.monotonic() - begun
        # The target has the source's tokens now.
        target.token = source.token
        await new.close()
        new = ClusterClient(target, "")
        before, after = await asyncio.gather(old.read(), new.read())
        sessions = len(await old.sessions()), len(await new.sessions())
    finally:
        await old.close()
        await new.close()
    context.out(f"Moved {len(after.keys):,} keys, {after.locked:,} locks and {sessions[1]:,} sessions.")
    context.out(f"This took {took_seconds:.1f} s. What was written to the source meanwhile is not in the target.")
    if before.expiring or after.expiring:
        counts = f"The source has {before.expiring:,}, and the target {after.expiring:,}."
        context.out(f"Keys with a TTL are not compared. {counts}")
    left = difference(before.permanent, after.permanent)
    if left or before.locked != after.locked or sessions[0] != sessions[1]:
        what = f"{len(left):,} keys differ" if left else "0 keys differ, but the sessions or locks do"
        context.out(f"{what}: somebody writes to one of the sides. Stop that and run this again.")
        return 1
    context.out(f"Both sides have the same keys{', apart from those' if before.expiring else ''}.")
    return 0


async def _data_of(target: ClusterClient) -> list[str]:
    """Describes the user data on the target that a restore would replace, as in ``["12 keys", "3 services"]``."""
    counts = {
        "keys": len((await target.read()).keys),
        "services": await target.count_services(),
        "tokens": await target.count_other_tokens(),
    }
    return [f"{count:,} {what}" for what, count in counts.items() if count]


def _check(source: Settings, target: Settings, drops_unknown_fields: bool) -> Verdict:
    """Checks what a migration by snapshot would lose, and whether it is possible.

    The old servers keep running, so the only blocker is a state that the target may be unable to restore. All
    other problems are reported as losses.
    """
    with Client(source) as old_client, Client(target) as new_client:
        try:
            old, new = inspect_cluster(old_client), inspect_cluster(new_client)
            verdict = check_state(old_client, old.itself, new.itself, drops_unknown_fields)
        except StatusError as error:
            if error.code != 403 and not error_texts.PERMISSION_DENIED.matches(error):
                raise
            for client in (old_client, new_client):
                require_permissions(client, ["acl"])
            line = f"both sides cannot be compared without management tokens: {error}"
            return Verdict(losses=[line]) if is_newest(new_client) else Verdict([line])
    if new.itself.is_ours:
        refusals = [each for each in verdict.blockers if each.startswith(CANNOT_BE_RESTORED)]
        losses = [each for each in verdict.blockers + verdict.losses if each not in refusals]
        verdict = Verdict(refusals, losses, verdict.notes)
    if all(each.is_server and each.debug_config for each in (old, new)):
        settings = compare_settings(old.settings, new.settings, new.name)
        verdict.losses += settings.blockers + settings.losses
    verdict.add(compare_key_history(old, new))
    return verdict


async def _transfer_in_thread(context: Context, old: Client, new: Client, printed: Container[str] = ()) -> None:
    """Copies a snapshot from ``old`` to ``new`` in a worker thread. Cancellation aborts the thread's requests."""
    try:
        await asyncio.to_thread(_transfer, context, old, new, printed)
    except asyncio.CancelledError:
        old.abort()
        new.abort()
        raise


def _transfer(context: Context, old: Client, new: Client, printed: Container[str]) -> None:
    with temporary_file() as file, ProgressLine(context.io.stderr) as progress, old, new:
        download(old, file, progress)
        response = upload(new, file, progress, drops_unknown_fields=context.flags.boolean(DROP_FLAG.name))
    context.warn(response, printed)
