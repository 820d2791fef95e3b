// Deleting keys and forgetting their history in one step, on the servers and in this tab.
import { HttpError, call, errorText } from "./api";
import { dropDraft } from "./drafts";
import { forgottenAt } from "./history";
import { type Progress, type RawEntry, isAddressable, isInexact, keyUrl } from "./kv";
import { collect } from "./listing";
import { discardValues } from "./live";
import { withdrawActions } from "./toasts";

/** Only a path can say what is to be forgotten: a transaction cannot. */
export const isErasable = (path: string): boolean => isAddressable(path) && !isInexact(path);

/** False: it is not as `seen` any more. A folder has no check-and-set, so it is compared just before. */
async function erase(path: string, recurse: boolean, seen: Map<string, number>): Promise<boolean> {
  // A key that is written between these two requests is deleted too.
  if (recurse && (await collect([path])).some(({ Key, ModifyIndex }) => seen.get(Key) !== ModifyIndex)) return false;
  const { data } = await call<boolean>("DELETE", keyUrl(path, "erase"), { query: recurse ? { recurse: "" } : { cas: seen.get(path) ?? 0 } });
  return data === true;
}

/** Drops what this tab has of the values of erased keys. */
function forgetHere(keys: string[], concerns: (key: string) => boolean): void {
  keys.forEach(dropDraft);
  withdrawActions(concerns);
  discardValues(concerns);
  forgottenAt.value = Date.now();
}

/** Forgets the history of a key, unless it exists again. */
export async function forgetDeleted(key: string): Promise<void> {
  if (!(await erase(key, false, new Map()))) throw new Error(`Nothing was forgotten: ${key} was created again meanwhile.`);
  forgetHere([key], (each) => each === key);
}

/** Erases keys, and folders unless `alone`, with one request each. The paths are erasable; `entries` is what the person confirmed. */
export async function eraseAll(paths: string[], alone: boolean, entries: RawEntry[], report: (progress: Progress) => void, signal: AbortSignal): Promise<Progress> {
  const progress: Progress = { done: 0, sent: 0, total: entries.length, failed: [] };
  const seen = new Map(entries.map(({ Key, ModifyIndex }) => [Key, ModifyIndex]));
  for (const path of paths) {
    if (signal.aborted) break;
    const recurse = !alone && path.endsWith("/");
    const concerns = (key: string) => (recurse ? key.startsWith(path) : key === path);
    const keys = [...seen.keys()].filter(concerns);
    let why = "";
    try {
      if (!(await erase(path, recurse, seen))) why = `${path} was changed meanwhile, so nothing of it was deleted or forgotten. Close this and look again.`;
    } catch (error) {
      if (!(error instanceof HttpError)) return { ...progress, broken: errorText(error) };
      if (error.status === 404 || error.status === 501) {
        const left = progress.done > progress.failed.length ? "Nothing more" : "Nothing";
        return { ...progress, broken: `${left} was deleted: this agent cannot delete and forget in one step. Upgrade it, or delete without forgetting.` };
      }
      why = error.message;
    }
    if (why) for (const key of keys) progress.failed.push({ key, why });
    else forgetHere(keys, concerns);
    progress.sent = progress.done += keys.length;
    report({ ...progress });
  }
  return progress;
}
