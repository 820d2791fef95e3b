// What is wrong with the networks that Docker keeps here. The agent judges and knows the cures (docs/design/docker.md).
import { call } from "./api";
import { fromBase64 } from "./bytes";
import { prefixInUse } from "./docker-prefix";
import { isDenial } from "./failures";
import { TransactionError, type Write, transaction } from "./kv";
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
  /** The keys of deleted networks, whose return would make the changes harmful. Servers before 0.10.0 do not name them. */
  Absent?: string[];
}

const PATH = "internal/ui/docker-damages";
const POLL_MS = 5000;

/** No two damages concern the same key. */
export const idOf = ({ Changes: [first] }: Damage): string => first.Key;

export function useDamages(wanted = true): Live<Damage[]> {
  return useLive<Damage[]>(wanted ? PATH : null, { every: POLL_MS, query: { prefix: prefixInUse.value, stale: undefined }, permission: ["key:read", prefixInUse.value] });
}

/** Why a network without a listed damage may have one all the same; "" if it is known to be sound. */
export const uncheckedText = ({ error, at }: Live<Damage[]>): string => (error.value ? "not checked for damage" : at.value === 0 ? "checking for damage …" : "");

/** Returns the first of these damages that the leader does not find any more, with the same cure. */
export async function firstOutdated(shown: Damage[]): Promise<Damage | undefined> {
  // These have lasted already, so the servers need not wait to see whether they pass.
  const { data } = await call<Damage[]>("GET", PATH, { query: { prefix: prefixInUse.peek(), consistent: "" }, wait: 0.001 });
  const cures = new Set(data.map(({ Changes }) => JSON.stringify(Changes)));
  return shown.find(({ Changes }) => !cures.has(JSON.stringify(Changes)));
}

export const staleCure = ({ What }: Damage): Error =>
  new Error(`Not cured: ${What}. Its keys have changed since they were shown, so they were left alone. Close this and look again.`);

function writesOf({ Absent = [], Changes }: Damage): Write[] {
  return [
    ...Absent.map((key): Write => ({ verb: "check-not-exists", key })),
    ...Changes.map(({ Key: key, Flags: flags, Index: index, After }): Write =>
      (After === null ? { verb: "delete-cas", key, index } : { verb: "cas", key, value: fromBase64(After), flags, index })),
  ];
}

/** Each is cured whole or not at all. Those that are cured leave the list at once, and are told to `onCured`. */
export async function cure(wanted: Damage[], live: Live<Damage[]>, onCured: (damage: Damage) => void): Promise<void> {
  for (const damage of wanted) {
    try {
      await transaction(writesOf(damage));
    } catch (error) {
      live.refresh();
      throw error instanceof TransactionError && !isDenial(error.message) ? staleCure(damage) : error;
    }
    live.data.value = live.data.value?.filter((each) => idOf(each) !== idOf(damage));
    onCured(damage);
  }
  live.refresh();
}
