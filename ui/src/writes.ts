// The changes of a folder's keys, grouped into the writes that made them. Pure, no requests.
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
/** A transaction of fewer keys and bytes had room for more, so no further batch of the same work follows it. */
export const BATCH_KEYS_MIN = 32;
const BATCH_BYTES_MIN = 100_000;

const comesInBatches = ({ Way }: Change) => Way === "txn" || Way === "undo";

const isFull = (batch: Change[]) =>
  comesInBatches(batch[0]) && (batch.length >= BATCH_KEYS_MIN || batch.reduce((sum, { After }) => sum + (After?.Size ?? 0), 0) >= BATCH_BYTES_MIN);

export const firstOf = ({ changes }: FolderWrite): Change => changes[changes.length - 1];

export const authorOf = ({ By }: Change): string => JSON.stringify(By);

export const followsSoon = (write: FolderWrite, older: Change): boolean => Date.parse(firstOf(write).Time) - Date.parse(older.Time) <= PAUSE_MS;

/** `changes` and the result have the newest first. The history does not say which batches belong together, so `singly` joins none. */
export function writesOf(changes: Change[], singly = false): FolderWrite[] {
  const writes: FolderWrite[] = [];
  /** By author and way, the write that an older batch may belong to. */
  const latest = new Map<string, { write: FolderWrite; keys: Set<string>; hasFull: boolean }>();
  for (const [index, batch] of Map.groupBy(changes, ({ Index }) => Index)) {
    const name = authorOf(batch[0]) + batch[0].Way;
    const candidate = latest.get(name);
    const near = candidate && followsSoon(candidate.write, batch[0]) ? candidate : undefined;
    const full = !singly && isFull(batch);
    const joins = near && full && !batch.some(({ Key }) => near.keys.has(Key));
    const own = joins ? near : { write: { changes: [], indexes: [], before: 0 } as FolderWrite, keys: new Set<string>(), hasFull: false };
    if (!joins) writes.push(own.write);
    // A small write between two batches does not separate them.
    if (full || !near?.hasFull) latest.set(name, own);
    own.hasFull ||= full;
    own.write.indexes.push(index);
    // A coalesced change began earlier than the write that it ends with.
    own.write.before = batch.reduce((most, { First }) => Math.max(most, First.Index), 0) - 1;
    for (const change of batch) {
      own.write.changes.push(change);
      own.keys.add(change.Key);
    }
  }
  return writes;
}

/** Whether a part of the write may be among the changes that come after `oldest`, the last one that was read. */
export function mayGoOn(write: FolderWrite, oldest: Change): boolean {
  const first = firstOf(write);
  return first.Index === oldest.Index || (comesInBatches(first) && followsSoon(write, oldest));
}
