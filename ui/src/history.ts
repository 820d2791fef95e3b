// What the servers remember of keys: who changed them when, and what stood there before.
import { signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import { HttpError, call } from "./api";
import { formatWhen, shorten } from "./format";
import { type Query, type RawEntry, addressablePart, isAddressable, keyUrl } from "./kv";
import type { Failed, Step } from "./steps";

export interface Version {
  /** null, though it has a size: it was not kept, is withheld, or was not asked for. */
  Value: string | null;
  /** The value was replaced before the token got its permissions. The first warning says which token gets it. */
  Withheld?: true;
  Size: number;
  Flags: string;
}

export interface Change {
  Key: string;
  Index: number;
  Time: string;
  By: { AccessorID: string; Name: string; Address: string };
  Way: string;
  /** null: there was no such key. */
  Before: Version | null;
  After: Version | null;
  /** So many in a row, of which only the first and the last value are known. */
  Count: number;
  First: { Index: number };
}

export interface Past {
  /** The newest first. */
  changes: Change[];
  /** Leads to the older ones; "" if there are none. */
  next: string;
  /** The parts that are not recorded, begin later or were lost, as sentences. */
  warnings: string[];
  /** Why the agent does not show it to this token. */
  refusal?: string;
}

const PAUSE_MS = 2000;
/** Of the time that the servers need for an answer: a long one is asked for less often. */
const PAUSE_FACTOR = 20;
const FOLDER_PAUSE_MS = 500;
const FOLDER_PAUSE_FACTOR = 4;
/** A history can begin, once all servers are upgraded. */
const AGAIN_MS = 60_000;
/** For so long after forgetting, a server's own copy may still list what was forgotten. */
const BEHIND_MS = 10_000;
const BUSY_TRIES = 5;
const BUSY_PAUSE_MS = 1000;
const BUSY_PAUSE_MAX_MS = 30_000;
export const CHANGES_MAX = 1000;
/** Of a longer value, the servers remember only the size. */
export const KEPT_BYTES_MAX = 64 * 1024;
/** So many of a key's newest changes cover the row that it is in the middle of, with one for each author. */
const ROW_ITEMS_MAX = 25;

/** False once the servers have said that they keep none. */
export const historyKept = signal(true);
/** They keep none because they run Consul or an older release, not because it is switched off. */
export const historyUnsupported = signal(false);
let noneUntil = 0;
/** When this tab had something forgotten last: what was read before is not shown. */
export const forgottenAt = signal(0);

/** Changes of a key, or with `recurse` of all that begin with it; null: no history is kept. Asks a busy agent `again`. */
async function readPast(prefix: string, query: Query, again = (tries: number) => tries < BUSY_TRIES): Promise<Past | null> {
  const plain = prefix === "" || isAddressable(prefix);
  const wanted = plain ? query : { ...query, recurse: "", limit: CHANGES_MAX };
  for (let tries = 1; ; tries++) {
    const stale = Date.now() < forgottenAt.peek() + BEHIND_MS ? undefined : "";
    const { data, status, warnings } = await call<{ Changes: Change[]; Next: string }>(
      "GET", keyUrl(addressablePart(prefix), "history"), { query: { stale, ...wanted }, accept: [404, 429, 501] },
    );
    historyUnsupported.value = status === 501;
    if (status === 501) return null;
    if (status === 404) return warnings.length > 0 ? { changes: [], next: "", warnings } : null;
    if (status === 200) {
      const changes = data.Changes.filter(({ Key }) => ("recurse" in query ? Key.startsWith(prefix) : Key === prefix));
      return { changes, next: data.Next, warnings };
    }
    await new Promise((resolve) => setTimeout(resolve, Math.min(BUSY_PAUSE_MS * 2 ** (tries - 1), BUSY_PAUSE_MAX_MS)));
    if (!again(tries)) throw new HttpError(status, "The agent has too many requests. Try again later");
  }
}

/** The changes of all keys with a prefix, without their values. Reads page after page, as long as `goesOn` asks for more. */
export async function readPages(prefix: string, query: Query, goesOn: (changes: Change[]) => boolean): Promise<Past | null> {
  const read = (more?: Query) => readPast(prefix, { recurse: "", facts: "", limit: CHANGES_MAX, ...query, ...more });
  const past = await read();
  while (past?.next && goesOn(past.changes)) {
    const page = await read({ before: past.next });
    if (!page) return null;
    past.changes.push(...page.changes);
    past.next = page.next;
    past.warnings = [...new Set([...past.warnings, ...page.warnings])];
  }
  return past;
}

/** A key outside of the prefix that the write at this index has changed too; undefined if the token sees none. */
export async function readKeyOutside(prefix: string, index: number): Promise<string | undefined> {
  const past = await readPast("", { recurse: "", facts: "", before: index + 1, limit: CHANGES_MAX / 4 }).catch(refused);
  return past?.changes.find(({ Index, Key }) => Index === index && !Key.startsWith(prefix))?.Key;
}

/** A refusal concerns one key or folder, and says nothing about the history of others. */
function refused(error: unknown): Past {
  if (error instanceof HttpError && error.status === 403) return { changes: [], next: "", warnings: [], refusal: error.message };
  throw error;
}

/** Follows the history: it is read anew whenever `version` is another. Undefined while, or because, there is none. */
export function usePast(prefix: string, query: Query, version: unknown): Past | undefined {
  const [read, setRead] = useState<{ past: Past; forgotten: number }>();
  const own = useRef({ gone: false, began: 0, shown: 0, pause: PAUSE_MS }).current;
  const forgotten = forgottenAt.value;
  useEffect(() => {
    own.gone = false;
    return () => {
      own.gone = true;
    };
  }, []);
  useEffect(() => {
    if (version === undefined || Date.now() < noneUntil) return undefined;
    let newest = true;
    const timer = setTimeout(() => {
      const began = (own.began = Date.now());
      let asked = began;
      const again = () => {
        asked = Date.now();
        return newest;
      };
      readPast(prefix, query, again).catch(refused).then(
        (past) => {
          own.pause = Math.max(PAUSE_MS, PAUSE_FACTOR * (Date.now() - asked));
          historyKept.value = past !== null;
          if (!past) noneUntil = Date.now() + AGAIN_MS;
          if (past && !own.gone && began >= own.shown) {
            own.shown = began;
            setRead({ past, forgotten });
          }
        },
        () => undefined, // a banner says already that the agent is gone, or a newer read follows
      );
    }, Math.max(0, own.began + own.pause - Date.now()));
    return () => {
      newest = false;
      clearTimeout(timer);
    };
  }, [prefix, JSON.stringify(query), version, forgotten]);
  return historyKept.value && read?.forgotten === forgotten ? read.past : undefined;
}

/**
 * Follows the history of a folder, which may take many pages, so one reading waits for the other. It is read anew when `version`
 * is another, and at once when `extent` is, which stands for what `goesOn` asks for. `count` is the progress of such a reading.
 */
export function useFolderPast(prefix: string, version: unknown, extent: string, goesOn: (changes: Change[]) => boolean): { past?: Past; error: Error | null; count: number } {
  const [past, setPast] = useState<Past>();
  const [error, setError] = useState<Error | null>(null);
  const [count, setCount] = useState(0);
  const latest = useRef(version);
  latest.current = version;
  useEffect(() => {
    let stopped = false;
    let timer = 0;
    let shown: unknown;
    const follow = async () => {
      const began = Date.now();
      const wanted = latest.current;
      if (wanted !== shown) {
        try {
          const found = await readPages(prefix, {}, (changes) => {
            if (!stopped && shown === undefined) setCount(changes.length);
            return !stopped && goesOn(changes);
          }).catch(refused);
          if (stopped) return;
          historyKept.value = found !== null;
          shown = wanted;
          setPast(found ?? undefined);
          setError(null);
        } catch (problem) {
          if (stopped) return;
          setError(problem as Error);
        }
        setCount(0);
      }
      timer = window.setTimeout(follow, Math.min(FOLDER_PAUSE_MS + FOLDER_PAUSE_FACTOR * (Date.now() - began), AGAIN_MS));
    };
    void follow();
    return () => {
      stopped = true;
      clearTimeout(timer);
    };
  }, [prefix, extent, forgottenAt.value]);
  return { past, error, count };
}

/**
 * The newest change of each of these entries, read one key after the other. For a whole folder, the servers would search
 * the history of all its subfolders too.
 */
export function useLatest(entries: RawEntry[]): (key: string) => Change | undefined {
  const own = useRef({ busy: false, known: new Map<string, [index: number, change?: Change]>() }).current;
  const [, render] = useState({});
  useEffect(() => {
    const indexOf = ({ Key }: RawEntry) => own.known.get(Key)?.[0] ?? 0;
    const [due] = entries.filter((entry) => indexOf(entry) !== entry.ModifyIndex).sort((a, b) => indexOf(a) - indexOf(b));
    if (!due || own.busy) return;
    own.busy = true;
    const began = Date.now();
    // After an error the key has no change to show; a banner says if the agent is gone.
    void readPast(due.Key, { facts: "", limit: 1 }).catch(() => null).then((past) => {
      const pause = indexOf(due) && Math.min(PAUSE_MS, PAUSE_FACTOR * (Date.now() - began));
      own.known.set(due.Key, [due.ModifyIndex, past?.changes[0]]);
      setTimeout(() => {
        own.busy = false;
        render({});
      }, pause);
    });
  });
  return (key) => own.known.get(key)?.[1];
}

/** One change with its values. Of a key that is written all the time, it may have become part of a longer row. */
export async function readChange(key: string, index: number): Promise<Past | undefined> {
  for (const query of [{ before: index + 1, limit: 1 }, { limit: ROW_ITEMS_MAX }] as Query[]) {
    const past = await readPast(key, query);
    const found = past?.changes.find((each) => covers(each, index));
    if (past && found) return { ...past, changes: [found] };
  }
  return undefined;
}

/** Whether nothing has happened to the key since this change. */
export async function isLatest({ Key, Index }: Change): Promise<boolean> {
  const past = await readPast(Key, { stale: undefined, facts: "", limit: 1 });
  return (past?.changes[0]?.Index ?? Index) === Index;
}

export const covers = (change: Change, index: number): boolean => change.First.Index <= index && index <= change.Index;

/** The steps that restore what these deletions below a prefix have deleted, and the keys for which there is none. */
export async function readDeleted(prefix: string, deletions: Change[]): Promise<{ steps: Step[]; failed: Failed[] }> {
  const fresh = { stale: undefined };
  const past = await (deletions.length === 1 ? readPast(deletions[0].Key, { ...fresh, limit: 1 }) : readPast(prefix, { ...fresh, recurse: "", latest: "", deleted: "" }));
  const latest = new Map(past?.changes.map((change) => [change.Key, change]));
  const steps: Step[] = [];
  const failed: Failed[] = [];
  for (const { Key, Index } of deletions) {
    const change = latest.get(Key);
    // What stood before a row of several changes is not the value that the last of them deleted.
    const version = change?.Count === 1 ? change.Before : null;
    const step: Step = { kind: "write", target: { Key, Value: version?.Value ?? null, Flags: version?.Flags ?? "0" } };
    const why = change?.Index !== Index ? "The history of the key has changed since the page showed this deletion. Close this and look again."
      : version?.Withheld ? `The ${past?.warnings[0]}`
        : version && isKept(version) ? "" : "The deleted value was not kept.";
    if (why) failed.push({ step, kind: "final", why });
    else steps.push(step);
  }
  return { steps, failed };
}

export const isKept = ({ Value, Size }: Version): boolean => Value !== null || Size === 0;

/** Who made a change, as far as it is known. */
export function whoMade({ By, Way }: Change): string {
  return By.Name || shorten(By.AccessorID, 8) || By.Address || ({ session: "the end of a session", expiry: "its TTL" }[Way] ?? "");
}

/** "14:02 by deploy" */
export function whenByWhom(change: Change, second?: "2-digit"): string {
  const who = whoMade(change);
  return formatWhen(change.Time, second) + (who && ` by ${who}`);
}
