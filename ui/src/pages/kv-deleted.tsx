// The deleted keys of a folder, and their way back.
//
// The list is not paged, and the servers may search the folder's whole history for it.
import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { ActionButton } from "../action";
import { counted, historyBelow } from "../coverage";
import { Confirm, type Subject, useSubject } from "../dialog";
import { formatBytes, formatNumber, plural } from "../format";
import { CHANGES_MAX, type Change, KEPT_BYTES_MAX, usePast, whenByWhom } from "../history";
import { location_, setQuery } from "../router";
import { type Column, DataTable } from "../table";
import { Button, Link, Notice } from "../ui";
import { Loading, None } from "../waiting";
import { type FolderWrite, firstOf, subjectOf, writesOf } from "../writes";
import { KeyNames } from "./kv-diff";
import { folderHistoryPath } from "./kv-folder-history";
import { Gaps, Refusal, historyPath, isTooLong, restoration } from "./kv-history";

/** Asks which of the deletions that were listed when it opened are to be taken back. Earlier ones were mostly meant. */
function RestoreDialog({ prefix, subject }: { prefix: string; subject: Subject<Change[]> }): JSX.Element {
  const writes = useMemo(() => writesOf(subject.shown), [subject.shown]);
  const [chosen, setChosen] = useState(writes.slice(0, 1));
  const toggle = (write: FolderWrite) => setChosen(writes.filter((each) => chosen.includes(each) !== (each === write)));
  const deletions = chosen.flatMap(({ changes }) => changes);
  const kept = deletions.filter((each) => !isTooLong(each));
  const lost = deletions.filter(isTooLong);
  const what = `Restore ${plural(kept.length, "key")}`;
  const { check, run } = restoration(prefix, kept);
  const restore = async () => {
    await run();
    // An empty folder lists its deleted keys by itself, and would stop that with the first key that is back.
    if (subject.shown.length === CHANGES_MAX) setQuery("deleted", "1");
  };
  return (
    <Confirm subject={subject} title="Restore deleted keys" confirm={what} writes disabled={kept.length === 0} check={check} onConfirm={restore}>
      {writes.length > 1 && (
        <fieldset class="choices">
          <legend>Which deletions</legend>
          <label class="check"><input type="checkbox" checked={chosen.length === writes.length} onChange={(event) => setChosen(event.currentTarget.checked ? writes : [])} />All</label>
          {writes.map((write) => (
            <label class="check" key={write.indexes[0]}>
              <input type="checkbox" checked={chosen.includes(write)} onChange={() => toggle(write)} />
              <span class="break">{subjectOf(write)}, deleted {whenByWhom(firstOf(write), "2-digit")}</span>
            </label>
          ))}
        </fieldset>
      )}
      {lost.length > 0 && (
        <Notice level="warn" title={`${plural(lost.length, "key")} cannot be restored: the history keeps no value above ${formatBytes(KEPT_BYTES_MAX)}.`}>
          <KeyNames label="Keys that cannot be restored" names={lost.map(({ Key }) => Key)} />
        </Notice>
      )}
      {kept.length > 0 && (
        <>
          <p>Each of these keys gets the value that it had when it was deleted. Keys that were moved or renamed are among them, and come back under their old names too.</p>
          <KeyNames label="Keys to restore" names={kept.map(({ Key }) => Key)} />
        </>
      )}
    </Confirm>
  );
}

/** Opens and closes the list of deleted keys. */
export function DeletedButton(): JSX.Element {
  const open = location_.value.query.get("deleted") === "1";
  return <Button icon="trash" pressed={open} onClick={() => setQuery("deleted", open ? "" : "1")}>Deleted keys</Button>;
}

interface DeletedProps {
  dc: string;
  prefix: string;
  /** Another one when something has changed there. */
  version: unknown;
  /** Nothing is said if there is nothing. */
  quiet?: boolean;
}

/** What was deleted in a folder and the folders in it, the newest first. The servers leave out ended locks. */
export function DeletedKeys({ dc, prefix, version, quiet }: DeletedProps): JSX.Element | null {
  const past = usePast(prefix, { recurse: "", latest: "", deleted: "", facts: "" }, version);
  const [asked, ask] = useSubject<Change[]>();
  if (!past) return quiet ? null : <Loading what="deleted keys" />;
  const deletions = past.changes;
  const isPart = deletions.length === CHANGES_MAX;
  if (quiet && deletions.length === 0) return null;
  if (past.refusal) return <Refusal text={past.refusal} />;
  const columns: Column<Change>[] = [
    {
      id: "key", title: "Key", main: true, width: "minmax(0, 4fr)",
      render: ({ Key }) => <Link class="row-link" data-row to={historyPath(dc, Key)} title={Key}><span class="ellipsis">{Key.slice(prefix.length) || Key}</span></Link>,
    },
    { id: "when", title: "Deleted", width: "minmax(0, 3fr)", render: whenByWhom },
    { id: "size", title: "Size", width: "6rem", numeric: true, wideOnly: true, render: ({ Before }) => formatBytes(Before?.Size ?? 0) },
    {
      id: "restore", title: "", width: "7rem",
      render: (deletion) => isTooLong(deletion) ? <span class="hint">not kept</span> : <ActionButton icon="up" kind="small" writes {...restoration(deletion.Key, [deletion])}>Restore</ActionButton>,
    },
  ];
  return (
    <section aria-label="Deleted keys">
      <Gaps past={past} />
      {deletions.length === 0 ? <None title="No deletion is remembered here" what="deleted keys here" of={historyBelow(prefix)} /> : (
        <>
          <h2>
            {counted(historyBelow(prefix), deletions.length, "deleted key") ?? "Deleted keys"}{" "}
            {deletions.length > 1 && <Button icon="up" kind="small" writes onClick={() => ask(deletions)}>Restore several</Button>}
          </h2>
          {isPart && <p class="hint">These are the last {formatNumber(CHANGES_MAX)}. The folder's <Link to={folderHistoryPath(dc, prefix)}>history</Link> takes back any number at once.</p>}
          <DataTable label={`Deleted keys of ${prefix || "the root"}`} columns={columns} rows={deletions} rowKey={({ Key }) => Key} sortParameter="deleted-sort" />
        </>
      )}
      {asked && <RestoreDialog prefix={prefix} subject={asked} />}
    </section>
  );
}
