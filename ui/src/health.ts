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
}

/** In the order of filters. "empty" is Consul's word for having no checks. */
export const STATES = ["passing", "warning", "critical", "maintenance", "empty"] as const;
export type State = (typeof STATES)[number];

const RANK: Record<State, number> = { critical: 0, warning: 1, maintenance: 2, passing: 3, empty: 4 };

/** The worst first. */
export const compareStates = (a: State, b: State): number => RANK[a] - RANK[b];
export const worse = (a: State, b: State): State => (compareStates(a, b) <= 0 ? a : b);

/** Consul marks maintenance by a critical check with the reason in its notes. */
export const isMaintenance = ({ CheckID }: CheckRow): boolean => CheckID === "_node_maintenance" || CheckID.startsWith("_service_maintenance:");

/** Whether gossip says that the node of these checks has failed. */
export const isUnreachable = (checks: CheckRow[]): boolean => checks.some(({ CheckID, Status }) => CheckID === GOSSIP && Status === "critical");

export function stateOfCheck(check: CheckRow): State {
  if (check.Status === "passing") return "passing";
  if (isMaintenance(check)) return "maintenance";
  return check.Status === "critical" ? "critical" : "warning";
}

export const stateOfChecks = (checks: CheckRow[]): State => checks.map(stateOfCheck).reduce(worse, "empty");

export interface CatalogNode extends NodeRow {
  /** Its own checks, without those of its services. */
  checks: CheckRow[];
  state: State;
  instances: CatalogInstance[];
}

export interface CatalogInstance {
  node: CatalogNode;
  service: ServiceRow;
  /** Its own checks, without those of its node. */
  checks: CheckRow[];
  /** By its own checks and those of its node, as discovery judges it. */
  state: State;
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
  /** The token may not read all nodes and services. */
  partial: boolean;
}

export function nodeOf(row: NodeRow, services: ServiceRow[], checks: CheckRow[]): CatalogNode {
  const byInstance = groupBy(checks, ({ ServiceID }) => ServiceID.toLowerCase());
  const own = byInstance.get("") ?? [];
  const node: CatalogNode = { ...row, checks: own, state: stateOfChecks(own), instances: [] };
  node.instances = services.map((service) => {
    const its = byInstance.get(service.ID.toLowerCase()) ?? [];
    return { node, service, checks: its, state: worse(node.state, stateOfChecks(its)) };
  });
  return node;
}

export function catalogOf(nodes: CatalogNode[], partial: boolean): Catalog {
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
  return { nodes, services, partial };
}

export const isProxy = ({ instances }: CatalogService): boolean => instances[0]?.service.Kind === PROXY;

/** What registered the instance, such as Nomad; "" if its metadata does not say. */
export const sourceOf = ({ Meta }: ServiceRow): string => Meta?.["external-source"] ?? "";

export type Tally = Record<State, number>;

export function tally(things: { state: State }[]): Tally {
  const counts = { critical: 0, warning: 0, maintenance: 0, passing: 0, empty: 0 };
  for (const { state } of things) counts[state]++;
  return counts;
}

export const totalOf = (counts: Tally): number => Object.values(counts).reduce((sum, count) => sum + count);

/** The state of several instances: maintenance only if none of them is left to serve. */
export function stateOfTally({ critical, warning, maintenance, passing, empty }: Tally): State {
  return critical ? "critical" : warning ? "warning" : passing ? "passing" : maintenance && !empty ? "maintenance" : "empty";
}

/** A service fails with its proxies, too. */
export function stateOfService({ instances, proxies }: CatalogService): State {
  const [own, ofProxies] = [instances, proxies].map((each) => stateOfTally(tally(each)));
  return ofProxies === "maintenance" && own !== "empty" ? own : worse(own, ofProxies);
}

export function groupBy<T>(things: T[], keyOf: (thing: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const thing of things) {
    const key = keyOf(thing);
    if (!groups.get(key)?.push(thing)) groups.set(key, [thing]);
  }
  return groups;
}
