// The checks that do not pass, grouped by service and cause.
import { type Catalog, type CatalogInstance, type CatalogNode, type CheckRow, GOSSIP, type State, compareStates, isMaintenance, isUnreachable, stateOfCheck } from "./health";

/** Where a check does not pass: on an instance, or on the node itself. */
export interface Place {
  node: CatalogNode;
  instance?: CatalogInstance;
}

export interface Cause {
  key: string;
  state: State;
  /** "" for checks of nodes. */
  service: string;
  /** The check of the first place; those of the others are like it. */
  check: CheckRow;
  places: Place[];
  /** The checks of all places. */
  checks: CheckRow[];
}

/** Outputs that agree so far have one cause. Less than the servers send, whose cut depends on lengths of addresses. */
const COMPARED_MAX = 200;
const STATUS = String.raw`: [1-5]\d\d (?=[A-Z][a-z]|OK)|\b(?:status|code|HTTP)["=: ]+\d{1,3}\b(?![.:]\d)`;
const VARYING = [
  String.raw`(?<=:\/\/)[^\s/"]*[^\s/":]`, // the host of a URL
  String.raw`(?<=\blookup )[^\s:]+`,
  String.raw`\[[\w:.%]+\]:\d+`, // IPv6
  String.raw`\b(?:Mon|Tue|Wed|Thu|Fri|Sat|Sun|Jan|Feb|Mar|Apr|May|Jun|Jul|Aug|Sep|Oct|Nov|Dec|AM|PM)\b`,
  String.raw`\b[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}\b`,
  String.raw`\b(?:[\w.-]+:)?[\w.-]*\d[\wµ.:%+-]*(?<!:)`, // addresses, times, durations and other numbers
];
const PARTS = new RegExp(`(${STATUS})|${VARYING.join("|")}`, "g");

/** A check's output without what differs between instances that fail alike. Status codes stay. `names`: its own. */
export function essence(output: string, names: string[]): string {
  const own = new Set(names);
  return output
    .slice(0, 512)
    .replace(/[\w-]+(?:\.[\w-]+)*/g, (word) => (own.has(word) ? "0" : word))
    .replace(PARTS, (_, status?: string) => status ?? "#")
    .replace(/#[#\s,/:-]*/g, "# ")
    .trim()
    .slice(0, COMPARED_MAX);
}

/** Rows are immutable, and most stay from one change to the next. */
const essences = new WeakMap<CheckRow, { name: string; output: string }>();

/** Whether an instance has several checks, so that only a name tells which fails: all expired TTLs have one output. */
export const hasSeveralChecks = ({ instance }: Place): boolean => (instance?.checks.filter((check) => !isMaintenance(check)).length ?? 0) > 1;

function essenceOf(check: CheckRow, place: Place): string {
  const { node, instance } = place;
  if (isMaintenance(check)) return check.Notes ?? "";
  if (check.CheckID === GOSSIP) return GOSSIP;
  let found = essences.get(check);
  if (found === undefined) {
    const names = [node.Node, node.Address, instance?.service.ID ?? "", instance?.service.Address ?? ""];
    found = { name: essence(check.Name || check.CheckID, names), output: essence(check.Output ?? "", names) };
    essences.set(check, found);
  }
  return instance && found.output && !hasSeveralChecks(place) ? found.output : `${found.name}\n${found.output}`;
}

/** The worst first; of equal ones, nodes before services. Other checks of an unreachable node are outdated and left out. */
export function causesOf({ nodes }: Catalog): Cause[] {
  const causes = new Map<string, Cause>();
  const add = (check: CheckRow, place: Place) => {
    const state = stateOfCheck(check);
    const service = place.instance?.service.Service ?? "";
    const key = JSON.stringify([state, service, essenceOf(check, place)]);
    const cause = causes.get(key) ?? { key, state, service, check, places: [], checks: [] };
    causes.set(key, cause);
    cause.checks.push(check);
    if (cause.places.at(-1) !== place) cause.places.push(place);
  };
  for (const node of nodes) {
    const unreachable = isUnreachable(node.checks);
    const counts = (check: CheckRow) => check.Status !== "passing" && (!unreachable || check.CheckID === GOSSIP || isMaintenance(check));
    for (const instance of [undefined, ...node.instances]) {
      const place = { node, instance };
      for (const check of (instance ?? node).checks) if (counts(check)) add(check, place);
    }
  }
  const rank = ({ service, check }: Cause) => (service ? 2 : check.CheckID === GOSSIP ? 0 : 1);
  return [...causes.values()].sort(
    (a, b) => compareStates(a.state, b.state) || rank(a) - rank(b) || a.service.localeCompare(b.service) || b.places.length - a.places.length,
  );
}
