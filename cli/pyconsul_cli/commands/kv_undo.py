"""``pyconsul kv undo``, which reverts past changes of keys, and says what it has not reverted."""

lazy from typing import Any

from pyconsul.client.http.error_texts import LOST_TO_HISTORY
from pyconsul.client.http.errors import ClientError
from pyconsul.client.http.redirects import require_clean
from pyconsul.codec.go_flags import BOOL, STRING, Flag
from pyconsul.model.undo_batches import undo_batches
from pyconsul_cli.command import INTERRUPTED, CliCommand, CommandError, Context, failing
from pyconsul_cli.commands.kv_history import FAILED, failing_for_key, key_and_query
from pyconsul_cli.hint_tools import command_line
from pyconsul_cli.keys.batches import may_have_written
from pyconsul_cli.keys.earlier_writes import EarlierWrites, earlier_writes
from pyconsul_cli.keys.undo_offer import HEADING
from pyconsul_cli.terminal import one_line
lazy from pyconsul.client.http.client import Client, Query

NOT_UNDONE = "Error! Did not undo"
MOMENT = "an index, a duration ago (2h, 3d) or a time (2026-12-23, 2026-12-23T14:02:00Z)"


def undo(context: Context) -> int:
    key, recurse = key_and_query(context)
    to = [("to", moment)] if (moment := context.flags.string("to")) else []
    with failing(NOT_UNDONE):
        # Reject a non-canonical path at once: the GET for the preview would be redirected to another key.
        require_clean(f"/v1/undo/{key}")
    client = context.client()
    with failing_for_key(FAILED, key):
        plan = client.get(f"/v1/undo/{key}", [*recurse, *to, ("facts", "")]).json_object()
    earlier = None
    if recurse and not to and plan["Changes"]:
        try:
            earlier = earlier_writes(client, key, plan)
        except ClientError as error:
            context.err(f"Warning: this undoes only the last write, and earlier ones could not be looked up: {error}")
    changes, left = plan["Changes"], plan["Left"]
    for each in changes:
        context.lines([f"{_verb(each)}  {each['Key']}"])
    for each in left:
        context.err(f"Left as it is: {one_line(each['Key'])}: {each['Why']}")
    if left and not changes:
        raise CommandError("Error! Nothing can be brought back")
    if not changes:
        context.out(f"Nothing to undo: all is as it was at index {plan['To']}")
        return 0
    if earlier:
        context.err(f"This undoes only the last write. {_of_earlier(context, key, earlier)}")
    if not context.flags.boolean("yes"):
        count = f"{len(changes):,} {'key' if len(changes) == 1 else 'keys'}"
        if not context.confirm(f"\nBring {count} back to index {plan['To']}?"):
            context.out("Nothing was changed")
            return 1
    done = _write(context, client, key, recurse, plan)
    if _takes_several_writes(done["Changes"]):
        context.err(f"{HEADING}:\n{_undo_to(context, key, done['Index'])}")
    has_lost = any(LOST_TO_HISTORY.matches(each["Why"]) for each in done["Left"])
    if earlier:
        context.out(f"Undid only the last write. {_counts(done)}. {_of_earlier(context, key, earlier)}")
    else:
        context.out(f"{'Undid only a part.' if has_lost else 'Success!'} {_counts(done)}")
    return int(has_lost)


def _write(context: Context, client: Client, key: str, recurse: Query, plan: dict[str, Any]) -> dict[str, Any]:
    """Carries out the plan. Raises CommandError, with the command that finishes it if a part may have been written."""

    def unfinished(cause: str) -> str:
        return (
            f"{cause}\nThe undo may be unfinished. Without -to, another undo would take back what this one has "
            f"written. To finish it:\n{_undo_to(context, key, plan['To'])}"
        )

    query = [*recurse, ("to", str(plan["To"])), ("cas", str(plan["Index"])), ("facts", "")]
    with failing(NOT_UNDONE):
        try:
            return client.put(f"/v1/undo/{key}", query).json_object()
        except ClientError as error:
            if not may_have_written(error) and not _takes_several_writes(plan["Changes"]):
                raise
            raise CommandError(unfinished(f"Error! {error}")) from error
        except KeyboardInterrupt as interrupt:
            raise CommandError(unfinished("Interrupted."), INTERRUPTED) from interrupt


def _takes_several_writes(changes: list[dict[str, Any]]) -> bool:
    return len(list(undo_batches(changes, lambda each: each["After"]["Size"] if each["After"] else 0))) > 1


def _undo_to(context: Context, key: str, index: int) -> str:
    return command_line(context, [f"-to={index}"], [key] if key else [], without=("to", "yes"))


def _of_earlier(context: Context, key: str, earlier: EarlierWrites) -> str:
    """Returns one line, which ends with the command that also undoes the earlier writes."""
    writes = "one write" if earlier.number == 1 else f"{earlier.number:,} writes"
    what = "the last minute of them (kv history lists all)" if earlier.has_more else "all of it"
    at_least = "more than " if earlier.has_more else ""
    advice = f"If that was part of the mistake, undo {what}"
    command = _undo_to(context, key, earlier.index_before).lstrip()
    return f"The same author changed further keys in {at_least}{writes} just before it. {advice}: {command}"


def _counts(done: dict[str, Any]) -> str:
    deleted = sum(each["After"] is None for each in done["Changes"])
    others = {"Keys deleted": deleted, "Keys or folders left as they are": len(done["Left"])}
    restored = f"Keys brought back: {len(done['Changes']) - deleted:,}"
    return ". ".join([restored, *(f"{what}: {count:,}" for what, count in others.items() if count)])


def _verb(change: dict[str, Any]) -> str:
    if change["After"] is None:
        return "delete "
    return "restore" if change["Before"] is None else "change "


COMMANDS = {
    "kv undo": CliCommand(
        undo,
        usage="[KEY or FOLDER/]",
        sets="CSN",
        flags=(
            Flag(
                "recurse",
                BOOL,
                "Treat KEY as a prefix, and restore all keys that begin with it; without KEY, every key in the store.",
            ),
            Flag(
                "to",
                STRING,
                f"Point in the history to restore, instead of undoing only the last change: {MOMENT}.",
                value_name="moment",
            ),
            Flag("yes", BOOL, "Restore the keys without asking for confirmation."),
        ),
        about="Undoes the last change or deletion of a key, or restores the state that -to names; a key that did not "
        "exist then is deleted. An argument that ends with a slash is a folder, and includes all keys below it. The "
        "command lists the keys that would change, and asks for confirmation. If one of them is changed in the "
        "meantime, it restores nothing, or stops halfway if there are over 2,000 keys or 8 MiB. It then prints "
        "the command that finishes the job. If the history has lost a value, it restores the rest and exits with 1.\n\n"
        "The last change is one write, such as one transaction. If the same author changed further keys of the folder "
        "just before, the command says so, and prints the -to that undoes those writes too.",
        examples=("kv undo app/dsn", "kv undo -to=2h app/", "kv undo -recurse -to=2026-12-23T14:00:00Z"),
        flags_anywhere=True,
    ),
}
