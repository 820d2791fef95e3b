// Takes a folder back to before one of its writes, by the servers' history.
import { call } from "./api";
import { type Change, type Version, readKeyOutside, readPages } from "./history";
import { type Content, type RawEntry, addressablePart, keyUrl } from "./kv";
import { type Done, type Step, inverseOf } from "./steps";
import type { FolderWrite } from "./writes";

/** What happens to one key. Undefined: there is no such key. */
export interface Reversal {
  key: string;
  now?: Content;
  then?: Content;
}

/** A key or folder that stays as it is. */
export interface Left {
  Key: string;
  Why: string;
}

export interface UndoPreview {
  /** The index at which it was made. */
  index: number;
  reversals: Reversal[];
  left: Left[];
  /** By key, the newest change that other writes have made since the folder's former state. */
  later: Map<string, Change>;
  /** A key in another folder that the write has changed too, as a move does. */
  outside?: string;
}

interface Planned {
  Index: number;
  Changes: { Key: string; Before: Version | null; After: Version | null }[];
  Left: Left[];
}

/** The servers search the whole history of a folder for its plan. */
const PLANNING_S = 50;

/** `report` gets the number of changes that have been read. */
export async function previewUndo(prefix: string, write: FolderWrite, signal: AbortSignal, report: (count: number) => void): Promise<UndoPreview> {
  const { data } = await call<Planned>("GET", keyUrl(addressablePart(prefix), "undo"), { query: { recurse: "", to: write.before }, takesSeconds: PLANNING_S, signal });
  const past = await readPages(prefix, { stale: undefined, before: data.Index + 1 }, (changes) => {
    signal.throwIfAborted();
    report(changes.length);
    return (changes.at(-1)?.Index ?? Infinity) > write.before;
  });
  const own = new Set(write.indexes);
  const later = (past?.changes ?? []).filter(({ Index }) => Index > write.before && !own.has(Index)).reverse();
  const content = (Key: string, version: Version | null) => (version ? { Key, Value: version.Value, Flags: version.Flags } : undefined);
  return {
    index: data.Index,
    outside: prefix ? await readKeyOutside(prefix, write.indexes[write.indexes.length >> 1]) : undefined,
    reversals: data.Changes.filter(({ Key }) => Key.startsWith(prefix)).map(({ Key, Before, After }) => ({ key: Key, now: content(Key, Before), then: content(Key, After) })),
    left: data.Left.filter(({ Key }) => Key.startsWith(prefix) || prefix.startsWith(Key)),
    later: new Map(later.map((change) => [change.Key, change])),
  };
}

/** Lets the servers write all that the preview has shown. They refuse if one of its keys has changed since. */
export async function undoWhole(prefix: string, write: FolderWrite, { index }: UndoPreview): Promise<{ count: number; left: Left[] }> {
  const { data } = await call<Planned>("PUT", keyUrl(prefix, "undo"), { query: { recurse: "", facts: "", to: write.before, cas: index } });
  return { count: data.Changes.length, left: data.Left };
}

/** For a job that writes only some keys of a preview. The step happens if the key still has the value that was shown. */
export const stepOf = ({ now, then }: Reversal): Step => inverseOf(changeFrom(then, now));

/** A change between two contents, whose indexes are not known. An inverse needs no more. */
export function changeFrom(from: Content | undefined, to: Content | undefined): Done {
  const former = from as RawEntry;
  return { step: to ? { kind: "write", target: to, replaces: former } : { kind: "delete", source: former } };
}
