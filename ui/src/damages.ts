// What is wrong with the networks that Docker keeps here. The agent judges and knows the cures (docs/design/docker.md).
import { fromBase64 } from "./bytes";
import { prefixInUse } from "./docker-prefix";
import { TransactionError, transaction } from "./kv";
import { type Live, useLive } from "./live";

export interface Change {
  Key: string;
  Flags: string;
  Index: number;
  /** null: there is no such key. */
  Before: string | null;
  /** null: it is deleted. */
  After: string | null;
}

export interface Damage {
  What: string;
  Harm: string;
  /** The network's id, or "". */
  Network: string;
  Changes: Change[];
}

const POLL_MS = 5000;

/** No two damages concern the same key. */
export const idOf = ({ Changes: [first] }: Damage): string => first.Key;

export function useDamages(wanted = true): Live<Damage[]> {
  return useLive<Damage[]>(wanted ? "internal/ui/docker-damages" : null, { every: POLL_MS, query: { prefix: prefixInUse.value, stale: undefined }, permission: ["key:read", prefixInUse.value] });
}

/** Each is cured whole or not at all. Those that are cured leave the list at once, and are told to `onCured`. */
export async function cure(wanted: Damage[], live: Live<Damage[]>, onCured: (damage: Damage) => void): Promise<void> {
  for (const damage of wanted) {
    try {
      await transaction(damage.Changes.map(({ Key: key, Flags: flags, Index: index, After }) =>
        After === null ? { verb: "delete-cas", key, index } : { verb: "cas", key, value: fromBase64(After), flags, index }));
    } catch (error) {
      live.refresh();
      if (!(error instanceof TransactionError)) throw error;
      throw new Error(`Not cured: ${damage.What}. Its keys have changed since they were shown, so they were left alone. Close this and look again.`);
    }
    live.data.value = live.data.value?.filter((each) => idOf(each) !== idOf(damage));
    onCured(damage);
  }
  live.refresh();
}
