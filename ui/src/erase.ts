// Deleting keys and forgetting their history in one step, on the servers and in this tab.
import { HttpError, call } from "./api";
import { dropDraft } from "./drafts";
import { failureText, isUncertain, writeFailureText } from "./failures";
import { forgottenAt } from "./history";
import { isAddressable, isInexact, keyUrl } from "./kv";
import { collect } from "./listing";
import { discardValues } from "./live";
import { NOT_TRIED, type Work } from "./step-writer";
import { type Obstacle, keyOf } from "./steps";
import { withdrawActions } from "./toasts";

const UNSUPPORTED = "This agent cannot delete and forget in one step. Upgrade it, or delete without forgetting.";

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

/** Erases keys, and folders unless `alone`, with one request each. The paths are erasable, and the steps' sources are what the user confirmed. */
export function erasing(paths: string[], alone: boolean): Work {
  const open = new Set(paths);
  return async (steps, tally, report, signal) => {
    const seen = new Map(steps.map((step) => [keyOf(step), step.source?.ModifyIndex ?? 0]));
    let untried = "";
    for (const path of open) {
      const recurse = !alone && path.endsWith("/");
      const concerns = (key: string) => (recurse ? key.startsWith(path) : key === path);
      const own = steps.filter((step) => concerns(keyOf(step)));
      const fail = (obstacle: Obstacle) => own.forEach((step) => tally.failed.push({ step, ...obstacle }));
      if (signal.aborted) untried = NOT_TRIED;
      try {
        if (untried) fail({ kind: "open", why: untried });
        else if (await erase(path, recurse, seen)) {
          forgetHere(own.map(keyOf), concerns);
          own.forEach((step) => tally.done.push({ step }));
        } else fail({ kind: "final", why: `${path} was changed meanwhile, so nothing of it was deleted or forgotten. Close this and look again.` });
        if (!untried) open.delete(path);
      } catch (error) {
        const unsupported = error instanceof HttpError && [404, 501].includes(error.status);
        fail({ kind: isUncertain(error) ? "unconfirmed" : "open", why: unsupported ? UNSUPPORTED : writeFailureText(error) });
        if (isUncertain(error)) untried = `Not tried: ${failureText(error)}`;
      }
      report();
    }
  };
}
