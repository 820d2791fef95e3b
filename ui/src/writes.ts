// The changes of a folder's keys, grouped into the writes that made them. Pure, no requests.
import { plural } from "./format";
import type { Change } from "./history";

/** One write, or the batches in which one author has written more keys than a transaction takes. */
export interface FolderWrite {
  /** The newest first. */
  changes: Change[];
  /** Of its batches, the newest first. */
  indexes: number[];
  /** The index of the state just before it. */
  before: number;
}

/** A longer pause between two writes of an author separates two pieces of work. */
const PAUSE_MS = 10_000;
/** Nobody begins other work by hand so soon. A batch may seem small, if most of its keys are elsewhere or had their values already. */
const SMALL_BATCH_PAUSE_MS = 1000;
/** `kv import` writes its first key alone, and the first batch right after it. */
const FIRST_KEY_PAUSE_MS = 250;
/** A transaction of fewer keys and bytes seems to have had room for more. */
export const BATCH_KEYS_MIN = 32;
const BATCH_BYTES_MIN = 100_000;

const comesInBatches = ({ Way }: Change) => Way === "txn" || Way === "undo";

const isFull = (batch: Change[]) => batch.length >= BATCH_KEYS_MIN || batch.reduce((sum, { After }) => sum + (After?.Size ?? 0), 0) >= BATCH_BYTES_MIN;

export const firstOf = ({ changes }: FolderWrite): Change => changes[changes.length - 1];

/** Its one key, or the number of its keys. */
export const subjectOf = ({ changes }: FolderWrite): string => (changes.length > 1 ? plural(changes.length, "key") : changes[0].Key);

export const authorOf = ({ By }: Change): string => JSON.stringify(By);

export const followsSoon = (write: FolderWrite, older: Change, ms = PAUSE_MS): boolean => Date.parse(firstOf(write).Time) - Date.parse(older.Time) <= ms;

/** A write that older batches may still join. */
interface Growing {
  write: FolderWrite;
  keys: Set<string>;
  /** The first key of an import, unless a still older batch follows. */
  opening?: FolderWrite;
}

function extend(write: FolderWrite, older: FolderWrite): void {
  for (const change of older.changes) write.changes.push(change);
  write.indexes.push(...older.indexes);
  write.before = older.before;
}

/** `changes` and the result have the newest first. The history does not say which batches belong together, so `singly` joins none. */
export function writesOf(changes: Change[], singly = false): FolderWrite[] {
  const writes = new Set<FolderWrite>();
  const growing: Growing[] = [];
  const byAuthor = new Map<string, Growing>();
  for (const [index, batch] of Map.groupBy(changes, ({ Index }) => Index)) {
    const [change] = batch;
    // A coalesced change began earlier than the write that it ends with.
    const write = { changes: batch, indexes: [index], before: batch.reduce((most, { First }) => Math.max(most, First.Index), 0) - 1 };
    const name = authorOf(change) + (change.Way === "undo");
    let own = singly ? undefined : byAuthor.get(name);
    const fits = (ms: number) => !!own && followsSoon(own.write, change, ms) && !batch.some(({ Key }) => own?.keys.has(Key));
    if (!comesInBatches(change)) {
      writes.add(write);
      if (own && batch.length === 1 && change.Count === 1 && fits(FIRST_KEY_PAUSE_MS) && change.Key < firstOf(own.write).Key) own.opening ??= write;
      continue;
    }
    if (own && fits(isFull(batch) ? PAUSE_MS : SMALL_BATCH_PAUSE_MS)) extend(own.write, write);
    else {
      writes.add(write);
      growing.push((own = { write, keys: new Set() }));
      byAuthor.set(name, own);
    }
    own.opening = undefined;
    for (const { Key } of batch) own.keys.add(Key);
  }
  for (const { write, opening } of growing) if (opening && writes.delete(opening)) extend(write, opening);
  return [...writes];
}

/** Whether a part of the write may be among the changes that come after `oldest`, the last one that was read. */
export function mayGoOn(write: FolderWrite, oldest: Change): boolean {
  const first = firstOf(write);
  return first.Index === oldest.Index || (comesInBatches(first) && followsSoon(write, oldest));
}
