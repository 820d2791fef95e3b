// What was typed into an editor and not saved: kept in the tab, over a reload and while other pages are looked at.
import { useLayoutEffect } from "preact/hooks";
import { fromBase64, toBase64 } from "./bytes";
import type { RawEntry } from "./kv";
import { allowed } from "./permissions";
import { datacenter, isElsewhere, useGuard } from "./router";
import { load, save, session } from "./settings";
import { typedFields } from "./typed";

const STORE_AFTER_MS = 300;
const PREFIX = "pyconsul:draft:";
const nameOf = (key: string) => `${PREFIX}${isElsewhere ? `${datacenter}:` : ""}${key}`;

export interface Kept {
  /** The entry as it was when editing began: saving is a check-and-set against it. */
  base: RawEntry;
  bytes: Uint8Array;
  flags: string;
  at: number;
}

/** By key, the drafts of this load of the page. Those that the browser's storage has refused do not outlive it. */
const drafts = new Map<string, { draft: Kept; stored: boolean }>();

window.addEventListener("beforeunload", (event) => {
  if ([...drafts.values()].some(({ stored }) => !stored)) event.preventDefault();
});

/** Returns whether the draft will outlive a reload. */
function keep(draft: Kept): boolean {
  const name = nameOf(draft.base.Key);
  save(session, name, ""); // An older draft must not stand in for one that does not fit.
  save(session, name, JSON.stringify({ ...draft, bytes: toBase64(draft.bytes) }));
  const stored = load(session, name) !== "";
  drafts.set(draft.base.Key, { draft, stored });
  return stored;
}

/** Keeps an editor's content as a draft, and says before the page is left what becomes of it. `bytes` is null if it is malformed. */
export function useDraft(base: RawEntry, bytes: Uint8Array | null, flags: string, dirty: boolean): void {
  const draft = bytes && { base, bytes, flags, at: Date.now() };
  const store = () => draft && typedFields.has(nameOf(base.Key)) && keep(draft);
  useGuard(dirty ? () => `The changes to this value are not saved. What you typed ${
    !draft ? "is malformed, and cannot be kept as a draft"
      : store() ? "stays in this tab as a draft until it is closed"
        : "does not fit into the browser's storage, so it stays as a draft only until this page is reloaded"}.` : null);
  useLayoutEffect(() => {
    if (!dirty) return dropDraft(base.Key);
    // As the text of an open form, it outlives a change of the token, which other drafts do not.
    if (draft) typedFields.set(nameOf(base.Key), draft);
    const timer = setTimeout(store, STORE_AFTER_MS);
    window.addEventListener("pagehide", store);
    return () => {
      clearTimeout(timer);
      window.removeEventListener("pagehide", store);
    };
  }, [base, bytes, flags, dirty]);
}

export function dropDraft(key: string): void {
  drafts.delete(key);
  typedFields.delete(nameOf(key));
  save(session, nameOf(key), "");
}

export function hasDrafts(): boolean {
  try {
    return drafts.size > 0 || Object.keys(session()).some((name) => name.startsWith(PREFIX));
  } catch {
    return false; // storage is off
  }
}

/** For the end of a login, whose next page empties the storage. */
export const forgetDrafts = (): void => drafts.clear();

export function draftOf(key: string): Kept | null {
  const typed = typedFields.get(nameOf(key)) as Kept | undefined;
  if (typed) {
    // One that has come from another login holds the key's old value, so it is stored only for a token that may read that.
    if (!drafts.has(key)) void allowed("key:read", key).then((may) => may && typedFields.get(nameOf(key)) === typed && keep(typed));
    return typed;
  }
  return drafts.get(key)?.draft ?? storedDraft(key);
}

function storedDraft(key: string): Kept | null {
  try {
    const found = JSON.parse(load(session, nameOf(key)) || "null") as (Omit<Kept, "bytes"> & { bytes: string }) | null;
    return found && found.base.Key === key ? { ...found, bytes: fromBase64(found.bytes) } : null;
  } catch {
    return null; // written by something else
  }
}
