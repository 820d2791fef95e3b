// The past of one key: what changed with its values side by side, and ways back, also if it was deleted.
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { ActionButton, type Steps } from "../action";
import { fromBase64 } from "../bytes";
import { partsOf } from "../coverage";
import { Confirm, useSubject } from "../dialog";
import { forgetDeleted, isErasable } from "../erase";
import { failureText, outdated } from "../failures";
import { formatBytes, plural } from "../format";
import { type Change, KEPT_BYTES_MAX, type Past, type Version, covers, historyKept, historyUnsupported, isKept, isLatest, readChange, readDeleted, whenByWhom } from "../history";
import { restoring, startJob } from "../jobs";
import { formatJson, jsonProblem } from "../json";
import { type Content, type RawEntry, isSame } from "../kv";
import { historyOf, keyPath } from "../paths";
import { location_ } from "../router";
import { type Column, DataTable } from "../table";
import { toast } from "../toasts";
import { Badge, Button, Link, Notice } from "../ui";
import { Loading, None } from "../waiting";
import { ContentDiff, DiffText, readable } from "./kv-diff";
import { Unkept } from "./kv-unkept";

const WAYS: Record<string, string> = { txn: "transaction", undo: "undo", session: "session" };

/** The history of a key, with one of its changes open. */
export function historyPath(dc: string, key: string, index?: number): string {
  return historyOf(keyPath(dc, key), index);
}

export function whatChanged({ Before, After }: Change): string {
  if (!After) return "deleted";
  if (!Before) return `created, ${formatBytes(After.Size)}`;
  const sizes = Before.Size === After.Size ? formatBytes(After.Size) : `${formatBytes(Before.Size)} → ${formatBytes(After.Size)}`;
  return Before.Flags === After.Flags ? sizes : `${sizes}, flags ${Before.Flags} → ${After.Flags}`;
}

/** What the servers say is missing from a history. */
export function Gaps({ past }: { past: Past }): JSX.Element | null {
  if (past.warnings.length === 0) return null;
  return <Notice level="warn" title="The history is not complete here">{past.warnings.map((warning) => <p key={warning}>{warning}</p>)}</Notice>;
}

export function Refusal({ text }: { text: string }): JSX.Element {
  const title = /key(_prefix)?:write/.test(text) ? "Seeing this history needs write permission" : "You may not see this history";
  return <Notice level="warn" title={title}><p>{text}</p></Notice>;
}

interface HistoryProps {
  dc: string;
  entryKey: string;
  /** As it is now; undefined: it does not exist. */
  current: RawEntry | undefined;
  past: Past | undefined;
  onMore: () => void;
}

/**
 * The index of the change that opens by itself: the one that led to the key as it was when its history was opened.
 * The list may be read before that change, and newer ones must not take its place.
 */
function useFirstChange(current: RawEntry | undefined, changes: Change[]): number {
  const upTo = useRef(current?.ModifyIndex);
  if (changes[0]?.After === null) upTo.current ??= changes[0].Index;
  const limit = upTo.current ?? Infinity;
  const found = changes.find(({ First }) => First.Index <= limit);
  return found ? Math.min(found.Index, limit) : (changes.at(-1)?.Index ?? 0);
}

export function KeyHistory({ dc, entryKey, current, past, onMore }: HistoryProps): JSX.Element {
  const first = useFirstChange(current, past?.changes ?? []);
  if (!past) return <Loading what="the history" />;
  const { changes, next } = past;
  if (past.refusal) return <Refusal text={past.refusal} />;
  if (changes.length === 0) return <><Gaps past={past} /><None title="No change of this key is remembered" what="changes of this key" of={partsOf("key", entryKey)} /></>;
  // The change that the address names may be older than those in the list.
  const index = Number(location_.value.query.get("index")) || first;
  const columns: Column<Change>[] = [
    {
      id: "when", title: "When, by whom", main: true, width: "minmax(0, 3fr)",
      render: (change) => (
        <Link class="row-link" data-row to={historyPath(dc, entryKey, change.Index)} aria-current={covers(change, index) ? "true" : undefined}>
          <span class="ellipsis">{whenByWhom(change)}</span>
        </Link>
      ),
    },
    {
      id: "what", title: "What", width: "minmax(0, 3fr)",
      render: (change) => (
        <span class="marks">
          <span>{whatChanged(change)}</span>
          {change.Count > 1 && <Badge title="Only the values before and after them are kept">{plural(change.Count, "change")}</Badge>}
          {WAYS[change.Way] && <Badge>{WAYS[change.Way]}</Badge>}
        </span>
      ),
    },
    { id: "index", title: "Index", width: "7rem", numeric: true, wideOnly: true, render: (change) => change.Index },
  ];
  return (
    <>
      <Gaps past={past} />
      {!current && <div class="toolbar"><ForgetButton deletion={changes[0]} /></div>}
      <ChangeView key={index} entryKey={entryKey} index={index} current={current} changes={changes} />
      <DataTable label={`Changes of ${entryKey}`} columns={columns} rows={changes} rowKey={({ Index }) => String(Index)} />
      {next && <Button onClick={onMore}>Show older changes</Button>}
    </>
  );
}

/** A change with its values; a text if it cannot be shown, and undefined while it is read. */
function useChange(key: string, index: number): Past | string | undefined {
  const [read, setRead] = useState<[index: number, found: Past | string]>();
  useEffect(() => {
    let wanted = index > 0;
    const show = (found: Past | string) => wanted && setRead([index, found]);
    if (wanted) readChange(key, index).then((found) => show(found ?? "The servers have forgotten this change"), (problem) => show(failureText(problem)));
    return () => void (wanted = false);
  }, [index]);
  return read?.[0] === index ? read[1] : undefined;
}

/** The value after one change, beside the one before it or before any other of the `changes`. Each has a way back. */
function ChangeView({ entryKey, index, current, changes }: { entryKey: string; index: number; current: RawEntry | undefined; changes: Change[] }): JSX.Element {
  const [otherIndex, setOtherIndex] = useState(0);
  const read = useChange(entryKey, index);
  const other = useChange(entryKey, otherIndex);
  if (typeof read === "string") return <Notice level="warn" title={read} />;
  if (!read) return <Loading what="the values" />;
  const [change] = read.changes;
  const base = otherIndex ? other : read;
  const others = changes.filter((each) => !covers(each, index));
  return (
    <section class="panel" aria-label="Values of this change">
      <h2>{change.After ? (change.Before ? "Changed" : "Created") : "Deleted"} {whenByWhom(change)}</h2>
      {others.length > 0 && (
        <label class="field flags-field">
          <span>Compare with the value before</span>
          <select value={otherIndex} onChange={(event) => setOtherIndex(Number(event.currentTarget.value))}>
            <option value={0}>this change</option>
            {others.map((each) => <option key={each.Index} value={each.Index}>index {each.Index}, {whenByWhom(each)}</option>)}
          </select>
        </label>
      )}
      {typeof base === "string" ? <Notice level="warn" title={base} /> : !base ? <Loading what="the other value" /> : <Sides earlier={base} later={read} current={current} />}
    </section>
  );
}

/** What stood before the `earlier` change, and after the `later` one. */
function Sides({ earlier, later, current }: { earlier: Past; later: Past; current: RawEntry | undefined }): JSX.Element {
  const [{ Key, Before, Index }] = earlier.changes;
  const [{ After }] = later.changes;
  const texts = inLines([Before, After].map((each) => (each && isKept(each) ? readable(fromBase64(each.Value)) : "")));
  const shared = { entryKey: Key, texts, current, withFlags: [Before, After].some((each) => each && each.Flags !== "0") };
  return (
    <>
      {(Before?.Withheld || After?.Withheld) && <Refusal text={(Before?.Withheld ? earlier : later).warnings[0]} />}
      <div class="sides">
        <Side {...shared} title="Before" of={earlier === later ? "" : ` index ${Index}`} version={Before} without="new" />
        <Side {...shared} title="After" of="" version={After} without="gone" />
      </div>
    </>
  );
}

/** JSON on a single line would differ as a whole: it is compared as it would be formatted, if that shows a difference. */
function inLines(texts: string[]): string[] {
  if (!texts.every((text) => text === "" || (/^\s*[[{]/.test(text) && jsonProblem(text) === null))) return texts;
  const formatted = texts.map((text) => text && formatJson(text));
  return formatted[0] === formatted[1] ? texts : formatted;
}

interface SideProps {
  title: string;
  version: Version | null;
  without: "gone" | "new";
  texts: string[];
  /** Names the change, unless it is the open one. */
  of: string;
  entryKey: string;
  current: RawEntry | undefined;
  withFlags: boolean;
}

function Side({ title, of, version, without, texts: [before, after], entryKey, current, withFlags }: SideProps): JSX.Element {
  const [asked, ask] = useSubject<{ target: Content; replaces?: RawEntry }>();
  const isNow = version ? current !== undefined && isKept(version) && isSame(current, version) : !current;
  const replaces = asked?.shown.replaces;
  return (
    <div class="side">
      <h3>{title}{of}</h3>
      {version && withFlags && <p>Flags: {version.Flags}</p>}
      {!version ? <p class="hint">There was no such key.</p>
        : !isKept(version) ? <p class="hint">This value of {formatBytes(version.Size)} {version.Withheld ? "is withheld" : "was not kept"}.</p>
          : <DiffText label={`${title} the change`} before={before} after={after} without={without} />}
      {isNow ? <p class="hint">This is how it is.</p>
        : version && isKept(version) && <Button icon="up" writes onClick={() => ask({ target: { Key: entryKey, Value: version.Value, Flags: version.Flags }, replaces: current })}>Restore this value</Button>}
      {asked && (
        <Confirm subject={asked} wide title={`Restore a value of ${entryKey}`} confirm="Restore" writes check="by-the-write" onConfirm={({ target }) => bringingBack(target, replaces).run()}>
          {replaces && <><p>This replaces the present value{replaces.Expires && ", and ends its TTL, so the key stays for ever"}.</p><Unkept lost={[replaces]} /></>}
          <ContentDiff label="From the present value to the restored one" before={replaces} after={asked.shown.target} />
        </Confirm>
      )}
    </div>
  );
}

/** The action that writes an old value. If the key is not `replaces` any more, the job shows what it has become. */
function bringingBack(target: Content, replaces?: RawEntry): Steps {
  return { check: "by-the-write", run: () => startJob(restoring([{ kind: "write", target, replaces }])) };
}

export const isTooLong = ({ Before }: Change) => (Before?.Size ?? 0) > KEPT_BYTES_MAX;

/** For a key that is gone: what took it away, and the way back. `shown` is its value, if the page still shows that. */
export function Deletion({ deletion, shown }: { deletion?: Change; shown?: RawEntry }): JSX.Element {
  const hadTtl = shown?.Expires || deletion?.Way === "expiry";
  const steps = !hadTtl && (shown ? bringingBack(shown) : deletion && !isTooLong(deletion) && restoration(deletion.Key, [deletion]));
  return (
    <div class="actions">
      {deletion && <span>It was deleted {whenByWhom(deletion)}.</span>}
      {steps ? <ActionButton icon="up" writes {...steps}>Restore it</ActionButton> : <span>{hadTtl ? "It had a TTL." : "Its value was too long for the history."}</span>}
      {deletion && <ForgetButton deletion={deletion} />}
    </div>
  );
}

/** For a key that is deleted. */
function ForgetButton({ deletion }: { deletion: Change }): JSX.Element | null {
  const [asked, ask] = useSubject<Change>();
  if (!isErasable(deletion.Key)) return null;
  const check = async (shown: Change) => {
    if (!(await isLatest(shown))) throw outdated(`${shown.Key} was written again`);
  };
  const forget = async ({ Key }: Change) => {
    await forgetDeleted(Key);
    toast(`Forgot the history of ${Key}`);
  };
  return (
    <>
      <Button icon="trash" kind="danger" writes onClick={() => ask(deletion)}>Forget its history</Button>
      {asked && (
        <Confirm subject={asked} title={`Forget the history of ${asked.shown.Key}`} confirm="Forget" danger writes check={check} onConfirm={forget}>
          <p>This drops all former values of <code class="break">{asked.shown.Key}</code>, so it cannot be restored any more. Backups and the Raft log may still hold the values.</p>
        </Confirm>
      )}
    </>
  );
}

/** Why there is no history. That it is switched off is said only to those who `asked` for it. */
export function NoHistory({ dc, asked }: { dc: string; asked: boolean }): JSX.Element | null {
  if (historyKept.value || !(asked || historyUnsupported.value)) return null;
  return <p class="hint">The servers of {dc} keep no history of keys{historyUnsupported.value && ": they run Consul or an older release of pyconsul"}.</p>;
}

/** The action that reads the values which these deletions have deleted, and writes them again. */
export function restoration(prefix: string, deletions: Change[]): { check: () => Promise<void>; run: () => Promise<void> } {
  const plan = restoring([]);
  return { check: async () => void Object.assign(plan, await readDeleted(prefix, deletions)), run: () => startJob(plan) };
}
