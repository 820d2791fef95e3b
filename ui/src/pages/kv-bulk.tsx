// Deleting, moving and copying many keys: what will happen, progress, and a way back.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { errorText } from "../api";
import { readOnlyReason } from "../cluster";
import { eraseAll, isErasable } from "../erase";
import { formatBytes, plural, shellArgument } from "../format";
import { historyKept, usePast } from "../history";
import { type Progress, type RawEntry, type Write, PAGE_SIZE, copying, deletion, moving, restoring, valueSize, writeAll } from "../kv";
import { TooManyKeys, collect } from "../listing";
import { folderPath, keyPath } from "../paths";
import { go, isElsewhere, location_ } from "../router";
import { Dialog } from "../dialog";
import { toast } from "../toasts";
import { Button, Command, Notice } from "../ui";
import { Loading } from "../waiting";
import { Gaps } from "./kv-gaps";

export interface Job {
  kind: "delete" | "move" | "copy";
  /** The folder that is looked at. */
  base: string;
  /** Keys, and folders (with a slash at the end). */
  paths: string[];
  /** A path with a slash at its end means that one key, not what is below it. */
  alone?: boolean;
}

const TYPED_FROM = 20;
const UNDO_BYTES_MAX = 32 * 1024 * 1024;
const SAMPLE = 8;

const VERBS = { delete: ["Delete", "Deleted"], erase: ["Delete and forget", "Deleted and forgot"], move: ["Move", "Moved"], copy: ["Copy", "Copied"] } as const;

export function BulkDialog({ dc, job, onClose }: { dc: string; job: Job; onClose: () => void }): JSX.Element {
  const [entries, setEntries] = useState<RawEntry[] | null>(null);
  const [error, setError] = useState("");
  const [read, setRead] = useState(0);
  const [tooMany, setTooMany] = useState(false);
  const [progress, setProgress] = useState<Progress | null>(null);
  const [stopper] = useState(() => new AbortController());
  const whole = job.paths.length === 1 && job.paths[0] === job.base && job.base !== "";
  const single = job.paths.length === 1 && (job.alone === true || !job.paths[0].endsWith("/"));
  const only = job.paths.length === 1 ? job.paths[0] : "";
  const [target, setTarget] = useState(only || job.base);
  const [typed, setTyped] = useState("");
  const segment = only.replace(/\/$/, "").split("/").pop() ?? "";
  const mustType = job.kind === "delete" && (entries?.length ?? 0) > TYPED_FROM;
  const [forget, setForget] = useState(false);
  const [verb, past] = VERBS[forget ? "erase" : job.kind];
  const recorded = historyKept.value;

  useEffect(() => {
    collect(job.paths, job.alone, stopper.signal, setRead).then(setEntries, (problem) => {
      setTooMany(problem instanceof TooManyKeys);
      setError(errorText(problem));
    });
    return () => stopper.abort();
  }, []);

  const renamed = (key: string): string => {
    if (single) return target;
    const to = target === "" || target.endsWith("/") ? target : `${target}/`;
    return to + key.slice(only ? only.length : job.base.length);
  };

  const run = async () => {
    if (!entries) return;
    setError("");
    setProgress({ done: 0, sent: 0, total: entries.length, failed: [] });
    if (forget) {
      const result = await eraseAll(job.paths, job.alone === true, entries, setProgress, stopper.signal);
      const why = result.broken ?? result.failed[0]?.why;
      if (result.done > result.failed.length || !why) return finished(entries, result);
      setError(why);
      return setProgress(null);
    }
    const groups: Write[][] = entries.map((entry) =>
      job.kind === "delete" ? deletion(entry) : job.kind === "move" ? moving(entry, renamed(entry.Key)) : copying(entry, renamed(entry.Key)),
    );
    finished(entries, await writeAll(groups, setProgress, stopper.signal));
  };

  const finished = (wanted: RawEntry[], { done, sent, failed, gone = [], broken }: Progress) => {
    const refused = new Set([...failed.map(({ key }) => key), ...gone]);
    const kept = wanted.slice(0, sent).filter((entry) => !refused.has(entry.Key) && !refused.has(renamed(entry.Key)));
    const bytes = kept.reduce((sum, entry) => sum + valueSize(entry.Value), 0);
    const what = `${past} ${done < wanted.length ? `${done - failed.length} of ${plural(wanted.length, "key")}` : single && failed.length === 0 ? only : plural(kept.length, "key")}`;
    const undo = job.kind === "delete" && !forget && kept.length > 0 && bytes <= UNDO_BYTES_MAX
      ? { label: "Undo", run: () => void restore(kept), keys: kept.map(({ Key }) => Key) }
      : undefined;
    if (broken) setError(broken);
    if (done < wanted.length) toast(what, "warn", undo);
    else if (failed.length === 0) {
      toast(what, "ok", undo);
      onClose();
      if (single && location_.value.route.page === "key") go(job.kind === "delete" ? folderPath(dc, job.base) : keyPath(dc, target));
      if (whole && job.kind === "delete" && location_.value.route.page !== "folder") go(folderPath(dc, parentOf(job.base)));
      if (job.kind === "move" && whole) go(folderPath(dc, renamed(job.base)));
    } else toast(`${what}, ${plural(failed.length, "failure")}`, "warn", undo);
  };

  const colliding = job.kind !== "delete" && entries?.some((entry) => renamed(entry.Key) === entry.Key);
  const inside = job.kind === "move" && !single && only.endsWith("/") && renamed(only).startsWith(only);
  const ready = !progress && entries !== null && entries.length > 0 && !(mustType && typed !== (segment || "delete")) && !colliding && !inside;
  const title = only ? `${VERBS[job.kind][0]} ${only}` : `${VERBS[job.kind][0]} ${plural(job.paths.length, "entry", "entries")}`;
  return (
    <Dialog title={title} onClose={onClose}>
      <form class="dialog-body" onSubmit={(event) => { event.preventDefault(); if (ready && readOnlyReason.peek() === "") void run(); }}>
        {error && <Notice level="bad" title={error} />}
        {tooMany && (
          <p>
            Nothing was changed.{" "}
            {job.kind === "delete" && only
              ? <>Choose fewer, or use a command: <Command text={`pyconsul kv delete -recurse ${isElsewhere ? `-datacenter=${dc} ` : ""}${shellArgument(only)}`} /></>
              : <>Choose fewer, or use <code>pyconsul kv {job.kind === "delete" ? "delete" : "export"}</code>{job.kind !== "delete" && <> and <code>kv import</code></>}.</>}
          </p>
        )}
        {entries === null ? !error && <><Loading what="the keys" />{read >= PAGE_SIZE && <p>{plural(read, "key")} so far</p>}</> : (
          <>
            <p>
              {single
                ? <>This {job.kind === "delete" ? "deletes" : `${job.kind === "move" ? "moves" : "copies"}`} the key <code class="break">{only}</code>{entries[0] && ` (${formatBytes(valueSize(entries[0].Value))})`}.</>
                : <>This concerns <strong>{plural(entries.length, "key")}</strong>{only && <> that begin with <code class="break">{only}</code></>}.</>}
            </p>
            {!single && (
              <ul class="sample">
                {entries.slice(0, SAMPLE).map(({ Key }) => <li key={Key}><code class="break">{Key}</code></li>)}
                {entries.length > SAMPLE && <li>and {plural(entries.length - SAMPLE, "more", "more")}</li>}
              </ul>
            )}
            {entries.some(({ Session }) => Session) && <Notice level="warn" title="Some of these keys are locked by a session. Deleting or moving them takes the lock away." />}
            {job.kind !== "delete" && (
              <label class="field">
                <span>{single ? "New name of the key" : "To the folder"}</span>
                <input value={target} onInput={(event) => setTarget(event.currentTarget.value)} spellcheck={false} autocomplete="off" />
              </label>
            )}
            {job.kind !== "delete" && !single && entries[0] && <p class="hint">For example <code class="break">{entries[0].Key}</code> becomes <code class="break">{renamed(entries[0].Key)}</code>. Keys that exist already stay as they are, and are reported.</p>}
            {job.kind === "move" && recorded && <p class="hint">Former values stay readable in the history of the old {single ? "name" : "names"}.</p>}
            {job.kind === "delete" && (recorded || forget) && <Forgetting job={job} forget={forget} disabled={progress !== null} onChange={setForget} />}
            {mustType && (
              <label class="field">
                <span>Type <code>{segment || "delete"}</code> to confirm</span>
                <input value={typed} onInput={(event) => setTyped(event.currentTarget.value)} spellcheck={false} autocomplete="off" />
              </label>
            )}
            {progress && (
              <div role="status">
                <progress value={progress.done} max={progress.total} aria-label={`${verb} keys`} />
                <p>{progress.done} of {progress.total}{progress.failed.length > 0 && `, ${progress.failed.length} failed`}</p>
              </div>
            )}
            {progress && progress.failed.length > 0 && (
              <ul class="sample">{progress.failed.slice(0, 20).map(({ key, why }) => <li key={key}><code class="break">{key}</code>: {why}</li>)}</ul>
            )}
          </>
        )}
      </form>
      <div class="dialog-actions">
        <Button onClick={onClose}>{progress ? "Close" : "Cancel"}</Button>
        {!progress && (
          <Button
            kind={job.kind === "delete" ? "danger" : "primary"}
            writes
            disabled={!ready}
            onClick={() => void run()}
          >
            {single || tooMany ? verb : `${verb} ${plural(entries?.length ?? 0, "key")}`}
          </Button>
        )}
      </div>
    </Dialog>
  );
}

/** What the history keeps of a deletion, and the choice to forget it. */
function Forgetting({ job, forget, disabled, onChange }: { job: Job; forget: boolean; disabled: boolean; onChange: (forget: boolean) => void }): JSX.Element {
  const one = job.paths.length === 1;
  const folders = !job.alone && job.paths.some((path) => path.endsWith("/"));
  const past = usePast(one ? job.paths[0] : job.base, { ...(one && !folders ? {} : { recurse: "" }), facts: "", limit: 1 }, true);
  const odd = job.paths.find((path) => !isErasable(path));
  return (
    <>
      <p>Former values that the history of keys has recorded stay readable there, unless you forget them too.</p>
      <Gaps past={past} title="The history may not be able to restore what you delete" />
      <label class="check">
        <input type="checkbox" checked={forget} disabled={disabled || odd !== undefined} aria-describedby="forgetting" onChange={(event) => onChange(event.currentTarget.checked)} />
        Also forget all former values
      </label>
      <p class="hint" id="forgetting">
        {odd === undefined
          ? <>Forgetting cannot be undone.{folders && " In a folder, it includes keys that were deleted earlier."} Backups and the Raft log may still hold the values.</>
          : <>This is not possible for <code class="break">{odd}</code>, because a URL cannot contain that name. It can be forgotten with a whole folder above it.</>}
      </p>
    </>
  );
}

export async function restore(entries: RawEntry[]): Promise<void> {
  const { done, failed, broken } = await writeAll(entries.map(restoring), () => undefined);
  const left = entries.length - done + failed.length;
  if (left === 0) toast(`Restored ${entries.length === 1 ? entries[0].Key : plural(entries.length, "key")}`);
  else toast(`${plural(left, "key")} could not be restored: ${broken ?? failed[0].why}`, "bad", broken ? { label: "Try again", run: () => void restore(entries.slice(done)), keys: entries.slice(done).map(({ Key }) => Key) } : undefined);
}

export function parentOf(path: string): string {
  return path.slice(0, path.replace(/\/$/, "").lastIndexOf("/") + 1);
}
