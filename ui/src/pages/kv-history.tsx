// The past of keys: what changed with its values side by side, and ways back, also for what was deleted.
//
// The list of deleted keys is not paged, and the servers may search the folder's whole history for it.
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { ActionButton, type Steps } from "../action";
import { partly } from "../api";
import { fromBase64 } from "../bytes";
import type { Coverage } from "../coverage";
import { Confirm, type Subject, useSubject } from "../dialog";
import { forgetDeleted, isErasable } from "../erase";
import { failureText, outdated } from "../failures";
import { formatBytes, formatNumber, plural, shellArgument } from "../format";
import { CHANGES_MAX, type Change, KEPT_BYTES_MAX, type Past, covers, historyKept, historyUnsupported, isKept, isLatest, readChange, readDeleted, usePast, whenByWhom } from "../history";
import { restoring, startJob } from "../jobs";
import { formatJson, jsonProblem } from "../json";
import { type Content, type RawEntry, isOwn, isSame } from "../kv";
import { keyPath } from "../paths";
import { may } from "../permissions";
import { isElsewhere, location_, setQuery } from "../router";
import { type Column, DataTable } from "../table";
import { toast } from "../toasts";
import { Badge, Button, Command, Link, Notice } from "../ui";
import { Loading, None } from "../waiting";
import { DiffText, KeyNames, readable } from "./kv-diff";
import { Unkept } from "./kv-unkept";

type Version = NonNullable<Change["Before"]>;

const WAYS: Record<string, string> = { txn: "transaction", undo: "undo", session: "session" };

/** The history of a key, with one of its changes open. */
export function historyPath(dc: string, key: string, index?: number): string {
  const path = keyPath(dc, key);
  return `${path}${path.includes("?") ? "&" : "?"}view=history${index === undefined ? "" : `&index=${index}`}`;
}

function what({ Before, After }: Change): string {
  if (!After) return "deleted";
  if (!Before) return `created, ${formatBytes(After.Size)}`;
  const sizes = Before.Size === After.Size ? formatBytes(After.Size) : `${formatBytes(Before.Size)} → ${formatBytes(After.Size)}`;
  return Before.Flags === After.Flags ? sizes : `${sizes}, flags ${Before.Flags} → ${After.Flags}`;
}

/** What the servers say is missing from a history. */
function Gaps({ past }: { past: Past }): JSX.Element | null {
  if (past.warnings.length === 0) return null;
  return <Notice level="warn" title="The history is not complete here">{past.warnings.map((warning) => <p key={warning}>{warning}</p>)}</Notice>;
}

function Refusal({ text }: { text: string }): JSX.Element {
  const title = /key(_prefix)?:write/.test(text) ? "Seeing this history needs write permission" : "You may not see this history";
  return <Notice level="warn" title={title}><p>{text}</p></Notice>;
}

/** The servers leave out the history that a token may not read, and do not say so. */
function historyCoverage(path: string): Coverage {
  const allowed = may("key:read", path);
  return allowed === undefined ? "unchecked" : allowed && !partly.value ? "complete" : "hidden";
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
  const { changes, more } = past;
  if (past.refusal) return <Refusal text={past.refusal} />;
  if (changes.length === 0) return <><Gaps past={past} /><None title="No change of this key is remembered" what="changes of this key" coverage={historyCoverage(entryKey)} /></>;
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
          <span>{what(change)}</span>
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
      <ChangeView key={index} entryKey={entryKey} index={index} current={current} />
      <DataTable label={`Changes of ${entryKey}`} columns={columns} rows={changes} rowKey={({ Index }) => String(Index)} />
      {more && <Button onClick={onMore}>Show older changes</Button>}
    </>
  );
}

/** One change: the values before and after it, each with a way back. */
function ChangeView({ entryKey, index, current }: { entryKey: string; index: number; current: RawEntry | undefined }): JSX.Element {
  const [read, setRead] = useState<Past>();
  const [error, setError] = useState("");
  // Restoring replaces the version that was stored when this was opened, or what this tab has written since.
  const seen = useRef(current);
  if (!current || isOwn(current)) seen.current = current;
  useEffect(() => {
    readChange(entryKey, index).then(
      (found) => (found ? setRead(found) : setError("The servers have forgotten this change")),
      (problem) => setError(failureText(problem)),
    );
  }, []);
  if (error) return <Notice level="warn" title={error} />;
  if (!read) return <Loading what="the values" />;
  const [change] = read.changes;
  const { Before, After } = change;
  const texts = inLines([Before, After].map((each) => (each && isKept(each) ? readable(fromBase64(each.Value)) : "")));
  return (
    <section class="panel" aria-label="Values of this change">
      <h2>{change.After ? (change.Before ? "Changed" : "Created") : "Deleted"} {whenByWhom(change)}</h2>
      {(Before?.Withheld || After?.Withheld) && <Refusal text={read.warnings[0]} />}
      {current && <Unkept lost={[current]} />}
      <div class="sides">
        <Side title="Before" version={Before} without="new" texts={texts} of={change} current={current} replaces={seen.current} />
        <Side title="After" version={After} without="gone" texts={texts} of={change} current={current} replaces={seen.current} />
      </div>
    </section>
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
  of: Change;
  current: RawEntry | undefined;
  replaces: RawEntry | undefined;
}

function Side({ title, version, without, texts: [before, after], of, current, replaces }: SideProps): JSX.Element {
  const isNow = version ? current !== undefined && isKept(version) && isSame(current, version) : !current;
  return (
    <div class="side">
      <h3>{title}</h3>
      {version && [of.Before, of.After].some((each) => each && each.Flags !== "0") && <p>Flags: {version.Flags}</p>}
      {!version ? <p class="hint">There was no such key.</p>
        : !isKept(version) ? <p class="hint">This value of {formatBytes(version.Size)} {version.Withheld ? "is withheld" : "was not kept"}.</p>
          : <DiffText label={`${title} the change`} before={before} after={after} without={without} />}
      {isNow ? <p class="hint">This is how it is.</p>
        : version && isKept(version) && <ActionButton icon="up" writes {...bringingBack({ Key: of.Key, Value: version.Value, Flags: version.Flags }, replaces)}>Restore this value</ActionButton>}
    </div>
  );
}

/** The action that writes an old value. If the key is not `replaces` any more, the job shows what it has become. */
function bringingBack(target: Content, replaces?: RawEntry): Steps {
  return { check: "by-the-write", run: () => startJob(restoring([{ kind: "write", target, replaces }])) };
}

const isTooLong = ({ Before }: Change) => (Before?.Size ?? 0) > KEPT_BYTES_MAX;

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
function restoration(prefix: string, deletions: Change[]): { check: () => Promise<void>; run: () => Promise<void> } {
  const plan = restoring([]);
  return { check: async () => void Object.assign(plan, await readDeleted(prefix, deletions)), run: () => startJob(plan) };
}

/** Asks about the deletions that were listed when it opened. */
function RestoreDialog({ prefix, subject }: { prefix: string; subject: Subject<Change[]> }): JSX.Element {
  const kept = subject.shown.filter((each) => !isTooLong(each));
  const lost = subject.shown.filter(isTooLong);
  const what = `Restore ${plural(kept.length, "key")}`;
  const { check, run } = restoration(prefix, kept);
  const restore = async () => {
    await run();
    // An empty folder lists its deleted keys by itself, and would stop that with the first key that is back.
    if (subject.shown.length === CHANGES_MAX) setQuery("deleted", "1");
  };
  return (
    <Confirm subject={subject} title={what} confirm={what} writes disabled={kept.length === 0} check={check} onConfirm={restore}>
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
      {deletions.length === 0 ? <None title="No deletion is remembered here" what="deleted keys here" coverage={historyCoverage(prefix)} /> : (
        <>
          <h2>
            {plural(deletions.length, "deleted key")}{" "}
            {deletions.length > 1 && <Button icon="up" kind="small" writes onClick={() => ask(deletions)}>{isPart ? "Restore these" : "Restore all"}</Button>}
          </h2>
          {isPart && (
            <p class="hint">
              These are the last {formatNumber(CHANGES_MAX)}. Others appear when these are back. For any number at once, run{" "}
              <Command text={`pyconsul kv undo ${isElsewhere ? `-datacenter=${dc} ` : ""}${prefix ? shellArgument(prefix) : "-recurse"}`} />{" "}
              It previews only the last write. If the deletion took several, answer no, and use the <code>-to</code> that it prints.
            </p>
          )}
          <DataTable label={`Deleted keys of ${prefix || "the root"}`} columns={columns} rows={deletions} rowKey={({ Key }) => Key} sortParameter="deleted-sort" />
        </>
      )}
      {asked && <RestoreDialog prefix={prefix} subject={asked} />}
    </section>
  );
}
