// Asks before keys are deleted, moved or copied, and shows what will happen to which keys.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { keysBelow, seesAll } from "../coverage";
import { Confirm, type Subject } from "../dialog";
import { erasing, isErasable } from "../erase";
import { failureText } from "../failures";
import { formatBytes, plural, shellArgument } from "../format";
import { historyKept } from "../history";
import { startJob } from "../jobs";
import { type RawEntry, PAGE_SIZE, commonFolder, isLocked, nameProblem, valueSize } from "../kv";
import { TooManyKeys, collect } from "../listing";
import { folderPath, keyPath } from "../paths";
import { go, isElsewhere, location_ } from "../router";
import { type Step, keyOf, renamed } from "../steps";
import { Command, Notice } from "../ui";
import { Loading } from "../waiting";
import { KeyNames } from "./kv-diff";
import { Unkept } from "./kv-unkept";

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

export function BulkDialog({ dc, subject, onStart }: { dc: string; subject: Subject<Selection>; onStart?: () => void }): JSX.Element {
  const { kind, base, paths, alone = false } = subject.shown;
  const [entries, setEntries] = useState<RawEntry[] | null>(null);
  const [error, setError] = useState<unknown>();
  const [read, setRead] = useState(0);
  const only = paths.length === 1 ? paths[0] : "";
  const folders = alone ? [] : paths.filter((path) => path.endsWith("/"));
  const single = only !== "" && folders.length === 0;
  const present = single ? only : base;
  const [target, setTarget] = useState(present);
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
  const newName = (key: string): string => {
    // A key that goes to a folder keeps its name there. Only a folder's own key becomes the key of the other folder.
    if (single) return isFolder && !key.endsWith("/") ? target + key.slice(parentOf(key).length) : target;
    return (isFolder ? target : `${target}/`) + key.slice(base.length);
  };
  const stepOf = (source: RawEntry): Step => (kind === "delete" ? { kind, source } : { kind, source, target: renamed(source, newName(source.Key)) });
  const locked = (entries ?? []).filter(isLocked);
  const count = (entries?.length ?? 0) - (kind === "move" ? locked.length : 0);

  const start = () => {
    onStart?.();
    const { path: from, route } = location_.peek();
    const isOpen = single ? route.page === "key" : kind === "move" && only === base;
    const [before, after] = single
      ? [keyPath(dc, only), kind === "delete" ? folderPath(dc, base) : keyPath(dc, newName(only))]
      : [folderPath(dc, base), folderPath(dc, newName(base))];
    // The page follows the key or folder that it shows, and follows it back, unless the user has gone elsewhere.
    let here = from;
    const follow = (to: string) => () => {
      if (!isOpen || location_.peek().path !== here) return;
      go(to);
      here = location_.peek().path;
    };
    const how = forget ? { finalWork: erasing(paths, alone) } : { stepsNow: async () => (await collect(folders)).map(stepOf) };
    const onUndone = kind === "delete" ? undefined : follow(before);
    const steps = (entries ?? []).map(stepOf);
    // In a folder that moves up, a key may get the present name of a shorter one, which must go first.
    if (kind === "move" && !single && base.startsWith(newName(base))) steps.sort((a, b) => keyOf(a).length - keyOf(b).length);
    return startJob({ verb, past, steps, onSuccess: follow(after), onUndone, ...how });
  };

  const unchanged = kind !== "delete" && target === present;
  const problem = kind === "delete" || unchanged ? ""
    : nameProblem(target)
      || (entries?.some(({ Key }) => newName(Key) === Key) ? "This is the present name." : "")
      || (kind === "move" && folders.some((folder) => newName(folder).startsWith(folder)) ? "A folder cannot be moved into itself." : "");
  const isNamed = !unchanged && !problem && !(single && target === "");
  const ready = count > 0 && !(mustType && typed !== word) && isNamed;
  const example = isNamed && entries?.[0];
  return (
    <Confirm
      subject={subject} title={`${VERBS[kind][0]} ${only || plural(paths.length, "entry", "entries")}`}
      confirm={single || tooMany ? verb : `${verb} ${plural(count, "key")}`}
      danger={kind === "delete"} writes disabled={!ready} check="by-the-write" onConfirm={start}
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
            {!single ? <>This concerns <strong>{plural(entries.length, "key")}</strong>{only && <> below <code class="break">{only}</code></>}.</>
              : entries[0] ? <>This {{ delete: "deletes", move: "moves", copy: "copies" }[kind]} the key <code class="break">{only}</code> ({formatBytes(valueSize(entries[0].Value))}).</>
                : <>The key <code class="break">{only}</code> does not exist any more.</>}
          </p>
          {!single && (
            <ul class="sample">
              {entries.slice(0, SAMPLE).map(({ Key }) => <li key={Key}><code class="break">{Key}</code></li>)}
              {entries.length > SAMPLE && <li>and {plural(entries.length - SAMPLE, "more", "more")}</li>}
            </ul>
          )}
          {folders.length > 0 && seesAll(keysBelow(commonFolder(folders))) === false && <p class="hint">There may be more keys, which you may not see.</p>}
          {locked.length > 0 && kind !== "copy" && (
            <Notice level="warn" title={`${plural(locked.length, "key is", "keys are")} locked. ${kind === "move" ? "A move skips locked keys." : "Deleting takes the lock away. Undo restores only the value."}`}>
              {!single && <KeyNames label="Locked keys" names={locked.map(({ Key }) => Key)} />}
            </Notice>
          )}
          {kind !== "delete" && (
            <>
              <label class="field">
                <span>{single ? "New name of the key" : "To the folder"}</span>
                <input value={target} onInput={(event) => setTarget(event.currentTarget.value)} spellcheck={false} autocomplete="off" aria-invalid={problem !== ""} />
              </label>
              {problem && <p class="problem" role="status">{problem}</p>}
              <p class="hint">
                {example && <>{!single && "For example "}<code class="break">{example.Key}</code> becomes <code class="break">{newName(example.Key)}</code>. </>}
                Keys that exist already stay as they are, and are reported.
              </p>
            </>
          )}
          {kind === "move" && recorded && <p class="hint">Former values stay readable in the history of the old {single ? "name" : "names"}.</p>}
          {kind === "delete" && (recorded || forget) && <Forgetting selection={subject.shown} forget={forget} onChange={setForget} />}
          {kind === "delete" && <Unkept lost={entries} forgets={forget} />}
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
function Forgetting({ selection: { paths, alone }, forget, onChange }: { selection: Selection; forget: boolean; onChange: (forget: boolean) => void }): JSX.Element {
  const folders = !alone && paths.some((path) => path.endsWith("/"));
  const odd = paths.find((path) => !isErasable(path));
  return (
    <>
      <p>Former values that the history of keys has recorded stay readable there, unless you forget them too.</p>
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
