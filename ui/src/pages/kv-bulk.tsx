// Asks before keys are deleted, moved or copied, and shows what will happen to which keys.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { partly } from "../api";
import { Confirm } from "../dialog";
import { erasing, isErasable } from "../erase";
import { failureText } from "../failures";
import { formatBytes, plural, shellArgument } from "../format";
import { historyKept, usePast } from "../history";
import { startJob } from "../jobs";
import { type RawEntry, PAGE_SIZE, nameProblem, valueSize } from "../kv";
import { TooManyKeys, collect } from "../listing";
import { folderPath, keyPath } from "../paths";
import { go, isElsewhere, location_ } from "../router";
import type { Step } from "../steps";
import { Command, Notice } from "../ui";
import { Loading } from "../waiting";
import { Gaps } from "./kv-gaps";

export interface Selection {
  kind: "delete" | "move" | "copy";
  /** The folder that is looked at. */
  base: string;
  /** Keys, and folders (with a slash at the end). */
  paths: string[];
  /** A path with a slash at its end means that one key, not what is below it. */
  alone?: boolean;
}

const TYPED_FROM = 20;
const SAMPLE = 8;

const VERBS = { delete: ["Delete", "Deleted"], erase: ["Delete and forget", "Deleted and forgot"], move: ["Move", "Moved"], copy: ["Copy", "Copied"] } as const;

export function BulkDialog({ dc, selection, onClose }: { dc: string; selection: Selection; onClose: () => void }): JSX.Element {
  const { kind, base, paths, alone = false } = selection;
  const [entries, setEntries] = useState<RawEntry[] | null>(null);
  const [error, setError] = useState<unknown>();
  const [read, setRead] = useState(0);
  const only = paths.length === 1 ? paths[0] : "";
  const folders = alone ? [] : paths.filter((path) => path.endsWith("/"));
  const single = only !== "" && folders.length === 0;
  const [target, setTarget] = useState(only || base);
  const [typed, setTyped] = useState("");
  const word = only.replace(/\/$/, "").split("/").pop() || "delete";
  const mustType = kind === "delete" && (entries?.length ?? 0) > TYPED_FROM;
  const [forget, setForget] = useState(false);
  const [verb, past] = VERBS[forget ? "erase" : kind];
  const recorded = historyKept.value;
  const tooMany = error instanceof TooManyKeys;

  useEffect(() => {
    const stopper = new AbortController();
    collect(paths, alone, stopper.signal, setRead).then(setEntries, setError);
    return () => stopper.abort();
  }, []);

  const isFolder = target === "" || target.endsWith("/");
  const renamed = (key: string): string => {
    // A key that goes to a folder keeps its name there. Only a folder's own key becomes the key of the other folder.
    if (single) return isFolder && !key.endsWith("/") ? target + key.slice(parentOf(key).length) : target;
    return (isFolder ? target : `${target}/`) + key.slice((only || base).length);
  };
  const stepOf = (source: RawEntry): Step =>
    ({ source, deletesSource: kind !== "copy", target: kind === "delete" ? undefined : { ...source, Key: renamed(source.Key) } });

  const start = () => {
    const from = location_.peek().path;
    const onSuccess = () => {
      const { path, route } = location_.peek();
      if (path !== from) return;
      if (single && route.page === "key") go(kind === "delete" ? folderPath(dc, base) : keyPath(dc, renamed(only)));
      else if (kind === "move" && only === base) go(folderPath(dc, renamed(base)));
    };
    const how = forget ? { work: erasing(paths, alone) } : { undoable: kind === "delete", stepsNow: async () => (await collect(folders)).map(stepOf) };
    return startJob({ verb, past, steps: (entries ?? []).map(stepOf), onSuccess, ...how });
  };

  const unchanged = kind !== "delete" && target === (only || base);
  const problem = kind === "delete" || unchanged ? ""
    : nameProblem(target)
      || (entries?.some(({ Key }) => renamed(Key) === Key) ? "This is the present name." : "")
      || (kind === "move" && folders.some((folder) => renamed(folder).startsWith(folder)) ? "A folder cannot be moved into itself." : "");
  const isNamed = !unchanged && !problem && !(single && target === "");
  const ready = !!entries?.length && !(mustType && typed !== word) && isNamed;
  const example = isNamed && entries?.[0];
  return (
    <Confirm
      title={`${VERBS[kind][0]} ${only || plural(paths.length, "entry", "entries")}`}
      confirm={single || tooMany ? verb : `${verb} ${plural(entries?.length ?? 0, "key")}`}
      danger={kind === "delete"} writes disabled={!ready} onConfirm={start} onClose={onClose}
    >
      {error !== undefined && <Notice level="bad" title={failureText(error)} />}
      {tooMany && (
        <p>
          Nothing was changed.{" "}
          {kind === "delete" && only
            ? <>Choose fewer, or use a command: <Command text={`pyconsul kv delete -recurse ${isElsewhere ? `-datacenter=${dc} ` : ""}${shellArgument(only)}`} /></>
            : <>Choose fewer, or use <code>pyconsul kv {kind === "delete" ? "delete" : "export"}</code>{kind !== "delete" && <> and <code>kv import</code></>}.</>}
        </p>
      )}
      {entries === null ? error === undefined && <><Loading what="the keys" />{read >= PAGE_SIZE && <p>{plural(read, "key")} so far</p>}</> : (
        <>
          <p>
            {!single ? <>This concerns <strong>{plural(entries.length, "key")}</strong>{only && <> that begin with <code class="break">{only}</code></>}.</>
              : entries[0] ? <>This {{ delete: "deletes", move: "moves", copy: "copies" }[kind]} the key <code class="break">{only}</code> ({formatBytes(valueSize(entries[0].Value))}).</>
                : <>The key <code class="break">{only}</code> does not exist any more.</>}
          </p>
          {!single && (
            <ul class="sample">
              {entries.slice(0, SAMPLE).map(({ Key }) => <li key={Key}><code class="break">{Key}</code></li>)}
              {entries.length > SAMPLE && <li>and {plural(entries.length - SAMPLE, "more", "more")}</li>}
            </ul>
          )}
          {partly.value && folders.length > 0 && <p class="hint">There may be more keys, which you may not see.</p>}
          {entries.some(({ Session }) => Session) && <Notice level="warn" title="Some of these keys are locked by a session. Deleting or moving them takes the lock away." />}
          {kind !== "delete" && (
            <>
              <label class="field">
                <span>{single ? "New name of the key" : "To the folder"}</span>
                <input value={target} onInput={(event) => setTarget(event.currentTarget.value)} spellcheck={false} autocomplete="off" aria-invalid={problem !== ""} />
              </label>
              {problem && <p class="problem" role="status">{problem}</p>}
              <p class="hint">
                {example && <>{!single && "For example "}<code class="break">{example.Key}</code> becomes <code class="break">{renamed(example.Key)}</code>. </>}
                Keys that exist already stay as they are, and are reported.
              </p>
            </>
          )}
          {kind === "move" && recorded && <p class="hint">Former values stay readable in the history of the old {single ? "name" : "names"}.</p>}
          {kind === "delete" && (recorded || forget) && <Forgetting selection={selection} forget={forget} onChange={setForget} />}
          {mustType && (
            <label class="field">
              <span>Type <code>{word}</code> to confirm</span>
              <input value={typed} onInput={(event) => setTyped(event.currentTarget.value)} spellcheck={false} autocomplete="off" />
            </label>
          )}
        </>
      )}
    </Confirm>
  );
}

/** What the history keeps of a deletion, and the choice to forget it. */
function Forgetting({ selection: { base, paths, alone }, forget, onChange }: { selection: Selection; forget: boolean; onChange: (forget: boolean) => void }): JSX.Element {
  const one = paths.length === 1;
  const folders = !alone && paths.some((path) => path.endsWith("/"));
  const past = usePast(one ? paths[0] : base, { ...(one && !folders ? {} : { recurse: "" }), facts: "", limit: 1 }, true);
  const odd = paths.find((path) => !isErasable(path));
  return (
    <>
      <p>Former values that the history of keys has recorded stay readable there, unless you forget them too.</p>
      <Gaps past={past} title="The history may not be able to restore what you delete" />
      <label class="check">
        <input type="checkbox" checked={forget} disabled={odd !== undefined} aria-describedby="forgetting" onChange={(event) => onChange(event.currentTarget.checked)} />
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

export function parentOf(path: string): string {
  return path.slice(0, path.replace(/\/$/, "").lastIndexOf("/") + 1);
}
