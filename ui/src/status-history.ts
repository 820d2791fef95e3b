// What the servers know beyond the catalog: the effect of failing checks on services, and when checks changed.
import { formatWhen } from "./format";
import type { Catalog, CatalogService, CheckRow } from "./health";
import { type Live, useLive } from "./live";

export interface Effect {
  Name: string;
  Instances: number;
  Passing: number;
  Warning: number;
  Critical: number;
  Maintenance: number;
  /** Of a service without a passing instance, if it is known. */
  Since: string | null;
}

export interface CheckTimes extends CheckRow {
  ServiceName: string;
  Since: string | null;
  Flapping: { Changes: number; Since: string } | null;
  /** Only in the history of a node's checks; the newest first. */
  Changes?: { At: string; Status: string; Registered: boolean }[];
}

export interface Summary {
  RecordsTimes: boolean;
  /** The worst first. */
  Services: Effect[];
  Checks: CheckTimes[];
}

/** Polled, because a check stops flapping without a change of any index. */
const POLL_MS = 2000;
/** The summary of 20,000 instances is read every 5 s, and that of 20,000 failing checks every 20 s. */
const INSTANCE_REST_MS = 0.25;
let instanceCount = 0;

export function useSummary(instances: number): Live<Summary> {
  instanceCount = instances;
  return useLive<Summary>("internal/ui/health-summary", { every: POLL_MS, restMs: ({ Checks }) => Math.max(Checks.length, instanceCount * INSTANCE_REST_MS) });
}

/** The servers' summary with the instances of lost servers, which only this tab still knows. */
export function withLostInstances(summary: Summary, catalog: Catalog): Summary {
  const hit = catalog.nodes.some(({ lost }) => lost) ? [...catalog.services.values()].filter(({ instances }) => instances.some(({ node }) => node.lost)) : [];
  const others = summary.Services.filter(({ Name }) => !hit.some(({ name }) => name.toLowerCase() === Name.toLowerCase()));
  const rank = ({ Passing, Critical }: Effect) => (Passing ? 2 : 0) + (Critical ? 0 : 1);
  return { ...summary, Services: [...hit.map(effectOn), ...others].sort((a, b) => rank(a) - rank(b)) };
}

function effectOn({ name, instances }: CatalogService): Effect {
  const [Critical, Warning, Maintenance] = ["critical", "warning", "maintenance"].map((state) => instances.filter((each) => each.state === state).length);
  return { Name: name, Instances: instances.length, Passing: instances.length - Critical - Warning - Maintenance, Critical, Warning, Maintenance, Since: null };
}

export function useCheckHistory(node: string): CheckTimes[] | undefined {
  const options = { every: POLL_MS, query: { node }, restMs: ({ Checks }: Pick<Summary, "Checks">) => Checks.length };
  return useLive("internal/ui/check-history", options).data.value?.Checks;
}

/** Finds the times of a check. They are read apart from it, so they count only if they are of the same status. */
export function timesFinder(checks: CheckTimes[] = []): (check: CheckRow) => CheckTimes | undefined {
  const keyOf = ({ Node, CheckID, Status }: CheckRow) => JSON.stringify([Node, CheckID, Status]);
  const byKey = new Map(checks.map((each) => [keyOf(each), each]));
  return (check) => byKey.get(keyOf(check));
}

/** As " since 14:02"; "" if the time is unknown. */
export const since = (time: string | null | undefined): string => (time ? ` since ${formatWhen(time)}` : "");
