// What the servers remember of keys: who changed them when, and what stood there before.
import { signal } from "@preact/signals";
import { useEffect, useRef, useState } from "preact/hooks";
import { call } from "./api";
import { formatWhen, shorten } from "./format";
import { isElsewhere } from "./router";
import { type RawEntry, addressablePart, isAddressable, keyUrl } from "./kv";

interface Version {
  /** null, though it has a size: it was not kept, or not asked for. */
  Value: string | null;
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
  /** There are older ones. */
  more: boolean;
}

type Query = Record<string, string | number | undefined>;

const PAUSE_MS = 2000;
/** Of the time that the servers need for an answer: a long one is asked for less often. */
const PAUSE_FACTOR = 20;
/** A history can begin, once all servers are upgraded. */
const AGAIN_MS = 60_000;
export const CHANGES_MAX = 1000;

/** False once the servers have said that they keep none; those of other datacenters are not asked. */
export const historyKept = signal(!isElsewhere);
let noneUntil = 0;

/** Changes of a key, or with `recurse` of all that begin with it; null: no history is kept. */
async function readPast(prefix: string, query: Query): Promise<Past | null> {
  const plain = prefix === "" || isAddressable(prefix);
  const wanted = plain ? query : { ...query, recurse: "", limit: CHANGES_MAX };
  const { data, status } = await call<{ Changes: Change[]; Next: string }>(
    "GET", keyUrl(plain ? prefix : addressablePart(prefix)).replace(/^kv/, "history"), { query: { stale: "", ...wanted }, accept: [403, 404] },
  );
  if (status !== 200) return null;
  const changes = data.Changes.filter(({ Key }) => ("recurse" in query ? Key.startsWith(prefix) : Key === prefix));
  return { changes, more: data.Next !== "" };
}

/** Follows the history: it is read anew whenever `version` is another. Undefined while, or because, there is none. */
export function usePast(prefix: string, query: Query, version: unknown): Past | undefined {
  const [past, setPast] = useState<Past>();
  const own = useRef({ gone: false, began: 0, shown: 0, pause: PAUSE_MS }).current;
  useEffect(() => {
    own.gone = false;
    return () => {
      own.gone = true;
    };
  }, []);
  useEffect(() => {
    if (version === undefined || isElsewhere || Date.now() < noneUntil) return undefined;
    const timer = setTimeout(() => {
      const began = (own.began = Date.now());
      readPast(prefix, query).then(
        (found) => {
          own.pause = Math.max(PAUSE_MS, PAUSE_FACTOR * (Date.now() - began));
          historyKept.value = found !== null;
          if (!found) noneUntil = Date.now() + AGAIN_MS;
          if (found && !own.gone && began >= own.shown) {
            own.shown = began;
            setPast(found);
          }
        },
        () => undefined, // the page says already that the agent is gone
      );
    }, Math.max(0, own.began + own.pause - Date.now()));
    return () => clearTimeout(timer);
  }, [prefix, JSON.stringify(query), version]);
  return historyKept.value ? past : undefined;
}

/** One change with its values. Of a key that is written all the time, it may have become part of a longer row. */
export async function readChange({ Key, Index }: Change): Promise<Change | undefined> {
  const past = await readPast(Key, { before: Index + 1, limit: 1 });
  const found = past?.changes.find((each) => each.Index === Index);
  return found ?? (await readPast(Key, { limit: 1 }))?.changes.find(({ First }) => First.Index <= Index);
}

/** What deletions below a prefix took away; less than that, if values were not kept. */
export async function readDeleted(prefix: string, deletions: Change[]): Promise<RawEntry[]> {
  const past = await (deletions.length === 1 ? readPast(deletions[0].Key, { limit: 1 }) : readPast(prefix, { recurse: "", latest: "", deleted: "" }));
  const wanted = new Set(deletions.map(({ Key, Index }) => `${Index} ${Key}`));
  return (past?.changes ?? []).flatMap(({ Key, Index, Before }): RawEntry[] =>
    Before && isKept(Before) && wanted.has(`${Index} ${Key}`)
      ? [{ Key, Value: Before.Value, Flags: Before.Flags, LockIndex: 0, CreateIndex: 0, ModifyIndex: 0 }]
      : []);
}

export const isKept = ({ Value, Size }: Version): boolean => Value !== null || Size === 0;

/** Who made a change, as far as it is known. */
export function whoMade({ By, Way }: Change): string {
  return By.Name || shorten(By.AccessorID, 8) || By.Address || (Way === "session" ? "the end of a session" : "");
}

/** "14:02 by deploy" */
export function whenByWhom(change: Change): string {
  const who = whoMade(change);
  return formatWhen(change.Time) + (who && ` by ${who}`);
}
