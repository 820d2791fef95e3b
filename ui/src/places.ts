// Keys and folders that were opened lately, and those that the person marked. Kept in this browser; names only.
import { isApart, kept, local, session } from "./settings";

const RECENT_MAX = 8;
const BOOKMARKS_MAX = 50;

/** Keys, and folders with a slash at the end. A tab with a login of its own does not see those of the kept login. */
export const recent = kept<string>("recent", isApart() ? session : local);
export const bookmarks = kept<string>("bookmarks");

export function visited(path: string): void {
  if (path === "" || recent.peek()[0] === path) return;
  recent.value = [path, ...recent.peek().filter((each) => each !== path)].slice(0, RECENT_MAX);
}

export function toggleBookmark(path: string): void {
  const others = bookmarks.peek().filter((each) => each !== path);
  bookmarks.value = others.length < bookmarks.peek().length ? others : [path, ...others].slice(0, BOOKMARKS_MAX);
}

export function forgetPlaces(): void {
  recent.value = [];
  bookmarks.value = [];
}
