// The health of nodes, instances and services, from their checks. Maintenance is a state of its own, not a failure.

/** The check that says whether gossip reaches a node. */
export const GOSSIP = "serfHealth";
export const PROXY = "connect-proxy";
/** The service of the servers: the leader registers its instances, and no agent has them. */
export const SERVERS = "consul";

export interface NodeRow {
  Node: string;
  ID: string;
  Address: string;
  Meta: Record<string, string> | null;
  /** It is a dead server that only this tab remembers (lost-servers.ts). */
  lost?: boolean;
}

export interface ServiceRow {
  ID: string;
  Service: string;
  Kind?: string;
  Tags: string[] | null;
  Address: string;
  Port: number;
  Meta?: Record<string, string> | null;
  Proxy?: { DestinationServiceName?: string } | null;
}

/** A passing check may lack its name and output. */
export interface CheckRow {
  Node: string;
  CheckID: string;
  ServiceID: string;
  Status: string;
  Name?: string;
  Notes?: string;
  Output?: string;
  /** Not in the tab's copy of the catalog. */
  CreateIndex?: number;
}

/** In the order of filters. "empty" is Consul's word for having no checks. */
export const STATES = ["passing", "warning", "critical", "maintenance", "empty"] as const;
export type State = (typeof STATES)[number];

/** The word that pages show for a state. */
export const wordFor = (state: string): string => (state === "empty" ? "none" : state);

/** What `status:` finds these states by: Consul's words, and those that pages show. */
export const wordsFor = (states: State[]): string[] => [...states, ...states.map(wordFor)];

export const isFailing = (state: State): boolean => state === "critical" || state === "warning";

const RANK: Record<State, number> = { critical: 0, warning: 1, maintenance: 2, passing: 3, empty: 4 };

/** The worst first. */
export const compareStates = (a: State, b: State): number => RANK[a] - RANK[b];
const worse = (a: State, b: State): State => (compareStates(a, b) <= 0 ? a : b);

/** Consul marks maintenance by a critical check with the reason in its notes. */
export const isMaintenance = ({ CheckID }: CheckRow): boolean => CheckID === "_node_maintenance" || CheckID.startsWith("_service_maintenance:");

const NO_REASON = /^Maintenance mode is enabled for this \w+, but no reason was provided/;

/** Of a check that marks maintenance. */
export const reasonOf = ({ Notes }: CheckRow): string => (!Notes || NO_REASON.test(Notes) ? "No reason was given." : Notes);

/** Whether gossip says that the node of these checks has failed. */
export const isUnreachable = (checks: CheckRow[]): boolean => checks.some(({ CheckID, Status }) => CheckID === GOSSIP && Status === "critical");

/** The catalog stores any text as a status. As in DNS, an unknown one counts as a warning. */
export function stateOfCheck(check: CheckRow): State {
  if (check.Status === "passing") return "passing";
  if (isMaintenance(check)) return "maintenance";
  return check.Status === "critical" ? "critical" : "warning";
}

/** Filters and counts use `states`. A row that has room for one shows `state`, the worst of them. */
export interface Health {
  state: State;
  states: State[];
}

/** The one rule: a node or instance has the state of each of its checks, but is passing only if all of them pass. */
export function healthOf(checks: CheckRow[]): Health {
  const states: State[] = [...new Set(checks.map(stateOfCheck))].filter((state) => state !== "passing").sort(compareStates);
  if (states.length === 0) states.push(checks.length > 0 ? "passing" : "empty");
  return { state: states[0], states };
}

export interface CatalogNode extends NodeRow, Health {
  /** Its own checks, without those of its services. */
  checks: CheckRow[];
  instances: CatalogInstance[];
}

/** Its health is that of its own checks and those of its node, as discovery judges it. */
export interface CatalogInstance extends Health {
  node: CatalogNode;
  service: ServiceRow;
  /** Its own checks, without those of its node. */
  checks: CheckRow[];
}

export interface CatalogService {
  name: string;
  instances: CatalogInstance[];
  proxies: CatalogInstance[];
}

export interface Catalog {
  nodes: CatalogNode[];
  /** By name in lower case. A service of which only proxies are left is there too. */
  services: Map<string, CatalogService>;
}

export function nodeOf(row: NodeRow, services: ServiceRow[], checks: CheckRow[]): CatalogNode {
  const byInstance = Map.groupBy(checks, ({ ServiceID }) => ServiceID.toLowerCase());
  const own = byInstance.get("") ?? [];
  const node: CatalogNode = { ...row, checks: own, ...healthOf(own), instances: [] };
  node.instances = services.map((service) => {
    const its = byInstance.get(service.ID.toLowerCase()) ?? [];
    return { node, service, checks: its, ...healthOf([...own, ...its]) };
  });
  return node;
}

export function catalogOf(nodes: CatalogNode[]): Catalog {
  const services = new Map<string, CatalogService>();
  const named = (name: string) => {
    const key = name.toLowerCase();
    if (!services.has(key)) services.set(key, { name, instances: [], proxies: [] });
    return services.get(key) as CatalogService;
  };
  for (const { instances } of nodes) {
    for (const instance of instances) {
      const { Service, Kind, Proxy } = instance.service;
      named(Service).instances.push(instance);
      if (Kind === PROXY && Proxy?.DestinationServiceName) named(Proxy.DestinationServiceName).proxies.push(instance);
    }
  }
  return { nodes, services };
}

export const isProxy = ({ instances }: CatalogService): boolean => instances[0]?.service.Kind === PROXY;

/** What registered the instance, such as Nomad; "" if its metadata does not say. */
export const sourceOf = ({ Meta }: ServiceRow): string => Meta?.["external-source"] ?? "";

/** How many things have each state. One may have several, so the counts can add up to more than `total`. */
export type Tally = Record<State | "total", number>;

export function tally(things: Pick<Health, "states">[]): Tally {
  const counts = { critical: 0, warning: 0, maintenance: 0, passing: 0, empty: 0, total: things.length };
  for (const { states } of things) for (const state of states) counts[state]++;
  return counts;
}

/** The state of several instances: maintenance only if none of them is left to serve. */
export function stateOfTally({ critical, warning, maintenance, passing, empty }: Tally): State {
  return critical ? "critical" : warning ? "warning" : passing ? "passing" : maintenance && !empty ? "maintenance" : "empty";
}

/** A service has the states of its instances and of its proxies, but is passing only if none of them fails. */
export function healthOfService({ instances, proxies }: CatalogService): Health {
  const counts = [instances, proxies].map(tally);
  const [own, ofProxies] = counts.map(stateOfTally);
  const state = ofProxies === "maintenance" && own !== "empty" ? own : worse(own, ofProxies);
  return { state, states: STATES.filter((each) => counts.some((of) => of[each] > 0) && !(each === "passing" && isFailing(state))) };
}
