// Reads many keys page by page, for searches and for jobs on folders.
import { call } from "./api";
import { formatNumber } from "./format";
import { PAGE_SIZE, type Query, type RawEntry, commonFolder, continues, isInexact, justBefore, pageRequest, positionOf, readKey } from "./kv";

/** Of a job that changes keys: the tab holds them all, for the confirmation and for undo. */
const JOB_KEYS_MAX = 100_000;
const ONE_BY_ONE_MAX = 20;

/** The entries or names of a page, and the `after` of the next one; "" on the last. */
export type Page<T> = [items: T[], next: string];

export class TooManyKeys extends Error {}

export async function readPage<T extends RawEntry | string>(prefix: string, query: Query, after?: string, signal?: AbortSignal): Promise<Page<T>> {
  const [path, options] = pageRequest(prefix, query, after);
  const { data, status, next } = await call<T[]>("GET", path, { ...options, signal, accept: [404] });
  const items = status === 404 ? [] : data.filter((item) => (typeof item === "string" ? item : item.Key).startsWith(prefix));
  return [items, continues(next, prefix) ? next : ""];
}

/** The entries of these keys. Each page begins with one of them, so what lies between them is skipped. */
export async function* pagesOfKeys(keys: string[], signal?: AbortSignal): AsyncGenerator<Page<RawEntry>> {
  const wanted = new Set(keys);
  const folder = commonFolder(keys);
  const skips = !keys.some(isInexact);
  const starts = keys.map((key) => [positionOf(key), justBefore(key)]).sort(([a], [b]) => (a < b ? -1 : 1));
  for (let at = 0, found = keys.length, after = ""; at < starts.length; ) {
    if (skips) after = starts[at][1];
    const [entries, next] = await readPage<RawEntry>(folder, { recurse: "", consistent: "", "page-size": skips ? Math.min(PAGE_SIZE, 2 * found + 20) : PAGE_SIZE }, after, signal);
    const hits = entries.filter(({ Key }) => wanted.has(Key));
    yield [hits, next];
    if (!next) return;
    found = hits.length;
    after = next;
    while (skips && starts[at]?.[0] <= next) at++;
  }
}

/** The entries of keys, and of folders unless `alone`. */
export async function* pagesOfPaths(paths: string[], alone?: boolean, signal?: AbortSignal): AsyncGenerator<Page<RawEntry>> {
  const isFolder = (path: string) => !alone && (path === "" || path.endsWith("/"));
  const keys = paths.filter((path) => !isFolder(path));
  if (keys.length > ONE_BY_ONE_MAX || keys.some(isInexact)) yield* pagesOfKeys(keys, signal);
  else {
    for (const key of keys) {
      const entry = await readKey(key);
      if (entry) yield [[entry], ""];
    }
  }
  for (const prefix of paths.filter(isFolder)) {
    let page: Page<RawEntry> = [[], ""];
    do yield (page = await readPage(prefix, { recurse: "" }, page[1], signal));
    while (page[1]);
  }
}

/** All entries of the paths, or else it throws: a job never gets a part of them. */
export async function collect(paths: string[], alone?: boolean, signal?: AbortSignal, report?: (count: number) => void): Promise<RawEntry[]> {
  const found = new Map<string, RawEntry>();
  for await (const [entries] of pagesOfPaths(paths, alone, signal)) {
    if (found.size >= JOB_KEYS_MAX && entries.length > 0) throw new TooManyKeys(`The web UI cannot change more than ${formatNumber(JOB_KEYS_MAX)} keys at once.`);
    for (const entry of entries) found.set(entry.Key, entry);
    report?.(found.size);
  }
  return [...found.values()];
}
