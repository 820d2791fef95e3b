// The history of a folder: the writes below it, and what each of them has changed.
import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { historyBelow, seesAll, thatYouMaySee } from "../coverage";
import { useSubject } from "../dialog";
import { formatNumber, plural } from "../format";
import { CHANGES_MAX, type Change, useFolderPast, whenByWhom } from "../history";
import { folderPath, historyOf } from "../paths";
import { location_, setQuery } from "../router";
import { type Column, DataTable } from "../table";
import { Badge, Button, Link, Notice } from "../ui";
import { Loading, None, Waiting } from "../waiting";
import { BATCH_KEYS_MIN, type FolderWrite, authorOf, firstOf, followsSoon, mayGoOn, subjectOf, writesOf } from "../writes";
import { GoBackDialog } from "./kv-go-back";
import { Gaps, Refusal, historyPath, whatChanged } from "./kv-history";

/** So many changes are read to find the beginning of a large write, before the user has to ask for more. */
const SEARCHED_MAX = 40 * CHANGES_MAX;

const isSingly = () => location_.value.query.get("singly") === "1";

/** The history of a folder; with `index`, one of its writes. */
export function folderHistoryPath(dc: string, prefix: string, index?: number): string {
  return historyOf(folderPath(dc, prefix), index) + (isSingly() ? "&singly=1" : "");
}

/** As "2 changed, 1 created". */
function effectOf({ changes }: FolderWrite): string {
  const kinds = Map.groupBy(changes, ({ Before, After }) => (!After ? "deleted" : Before ? "changed" : "created"));
  return [...kinds].map(([kind, { length }]) => `${formatNumber(length)} ${kind}`).join(", ");
}

/** `version` is another one when something has changed in the folder. */
export function FolderHistory({ dc, prefix, version }: { dc: string; prefix: string; version: unknown }): JSX.Element {
  const singly = isSingly();
  const index = Number(location_.value.query.get("index"));
  const [wanted, setWanted] = useState(0);
  const { past, error, count } = useFolderPast(prefix, version, `${wanted} ${index}`, (changes) => {
    const oldest = changes[changes.length - 1];
    if (!oldest || changes.length < wanted) return true;
    if (changes.length >= wanted + SEARCHED_MAX) return false;
    return (index > 0 && oldest.Index >= index) || writesOf(changes).some((write) => write.changes.length >= BATCH_KEYS_MIN && mayGoOn(write, oldest));
  });
  const writes = useMemo(() => writesOf(past?.changes ?? [], singly), [past, singly]);
  const progress = count > 0 && <p class="hint">{plural(count, "change")} read so far</p>;
  if (!past) return <><Waiting what="the history" error={error} />{progress}</>;
  if (past.refusal) return <Refusal text={past.refusal} />;
  const scope = historyBelow(prefix);
  const oldest = past.next ? past.changes.at(-1) : undefined;
  const isCut = (write: FolderWrite) => !!oldest && mayGoOn(write, oldest) && (write.changes.length >= BATCH_KEYS_MIN || write.indexes.includes(oldest.Index));
  const older = past.next && <p><Button onClick={() => setWanted(4 * past.changes.length)}>Show older writes</Button></p>;
  const open = writes.find(({ indexes }) => indexes.includes(index));
  const columns: Column<FolderWrite>[] = [
    {
      id: "when", title: "When, by whom", main: true, width: "minmax(0, 4fr)",
      render: (write) => <Link class="row-link" data-row to={folderHistoryPath(dc, prefix, firstOf(write).Index)}><span class="ellipsis">{whenByWhom(firstOf(write), "2-digit")}</span></Link>,
    },
    {
      id: "keys", title: "Keys", width: "minmax(0, 2.5fr)", largestFirst: true, sort: (a, b) => a.changes.length - b.changes.length,
      render: (write) => <span class="ellipsis">{isCut(write) && write.changes.length > 1 && "at least "}{subjectOf(write)}</span>,
    },
    {
      id: "what", title: "What", width: "minmax(0, 3.5fr)",
      render: (write) => (
        <span class="marks">
          <span>{effectOf(write)}</span>
          {write.indexes.length > 1 && <Badge>in {plural(write.indexes.length, "write")}</Badge>}
          {write.changes[0].Count > 1 && <Badge>{formatNumber(write.changes[0].Count)} times</Badge>}
          {write.changes[0].Way === "undo" && <Badge>undo</Badge>}
        </span>
      ),
    },
    { id: "index", title: "Index", width: "6rem", numeric: true, wideOnly: true, render: (write) => firstOf(write).Index },
  ];
  return (
    <section aria-label="History of this folder">
      {error && <Notice level="bad" title={`Newer writes may be missing: ${error.message}`} />}
      <Gaps past={past} />
      {seesAll(scope) === false && <p class="hint">Keys whose history you may not see are left out.</p>}
      {open ? (
        <OneWrite key={index} dc={dc} prefix={prefix} write={open} isCut={isCut(open)} earlier={writes.find((each) => each.indexes[0] <= open.before && authorOf(firstOf(each)) === authorOf(firstOf(open)))} />
      ) : writes.length === 0 ? <None title="No write is remembered here" what="writes here" of={scope} /> : (
        <>
          {index > 0 && (count > 0 ? <Loading what="that write" /> : <Notice level="warn" title={`No write${thatYouMaySee(scope)} in this list has the index ${index}.`} />)}
          <div class="list-head">
            <h2>Writes</h2>
            <label class="check"><input type="checkbox" checked={singly} onChange={() => setQuery("singly", singly ? "" : "1")} />List the batches of a large change singly</label>
          </div>
          <DataTable label={`Writes below ${prefix || "the root"}`} columns={columns} rows={writes} rowKey={(write) => String(firstOf(write).Index)} />
        </>
      )}
      {(!open || isCut(open)) && older}
    </section>
  );
}

interface OneProps {
  dc: string;
  prefix: string;
  write: FolderWrite;
  /** Its beginning may not have been read. */
  isCut: boolean;
  /** The author's write before it. */
  earlier?: FolderWrite;
}

function OneWrite({ dc, prefix, write, isCut, earlier }: OneProps): JSX.Element {
  const [asked, ask] = useSubject<FolderWrite>();
  const first = firstOf(write);
  const columns: Column<Change>[] = [
    {
      id: "key", title: "Key", main: true, width: "minmax(0, 3fr)",
      render: ({ Key, Index }) => <Link class="row-link" data-row to={historyPath(dc, Key, Index)} title={Key}><span class="ellipsis">{Key.slice(prefix.length) || Key}</span></Link>,
    },
    { id: "what", title: "What", width: "minmax(0, 2fr)", render: whatChanged },
  ];
  const rows = useMemo(() => write.changes.toSorted((a, b) => (a.Key < b.Key ? -1 : 1)), [write]);
  const doubt = isCut && first.Way !== "kv" ? <Notice level="warn" title="This work may have begun earlier. Show older writes to find its beginning." />
    : earlier && followsSoon(write, earlier.changes[0]) && (
      <Notice title={`Just before this, the same author wrote ${subjectOf(earlier)}.`}>
        That stays. If it was part of the mistake, <Link to={folderHistoryPath(dc, prefix, firstOf(earlier).Index)}>open the earlier write</Link>.
      </Notice>
    );
  return (
    <>
      <h2 class="break">Written {whenByWhom(first, "2-digit")}</h2>
      <p>{isCut && "At least "}{effectOf(write)}{write.indexes.length > 1 && `, in ${plural(write.indexes.length, "write")}`}. Open a key to compare its values.</p>
      <div class="toolbar">
        <Button icon="up" kind="primary" writes onClick={() => ask(write)}>Go back to before this</Button>
        <Link class="button plain" to={folderHistoryPath(dc, prefix)}>All writes</Link>
      </div>
      <DataTable label="Keys of this write" columns={columns} rows={rows} rowKey={({ Key, Index }) => `${Index} ${Key}`} />
      {asked && <GoBackDialog prefix={prefix} subject={asked} pathOf={(folder, index) => folderHistoryPath(dc, folder, index)}>{doubt}</GoBackDialog>}
    </>
  );
}
