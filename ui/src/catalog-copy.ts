// The tab's copy of the catalog: read once, then kept up to date by the rows that change. Pages use catalog.ts.
import { signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { partly } from "./api";
import { type Catalog, type CatalogNode, type CheckRow, type NodeRow, SERVERS, type ServiceRow, catalogOf, isUnreachable, nodeOf } from "./health";
import { useLive } from "./live";

interface Row {
  Node?: NodeRow;
  /** `Tags` may be the number of a list that the response had before. */
  Service?: Omit<ServiceRow, "Tags"> & { Node: string; Tags: string[] | number };
  Check?: CheckRow;
  Removed?: { Table: string; Node: string; ID: string };
}

interface Changes {
  Cursor: string;
  Reset: boolean;
  Partial: boolean;
  Rows: Row[];
}

/** The rows of one node. Keys are in lower case, because names and IDs are case-insensitive. */
interface NodeRows {
  node?: NodeRow;
  services: Map<string, ServiceRow>;
  checks: Map<string, CheckRow>;
  /** Derived from the rows; undefined after they changed. */
  derived?: CatalogNode;
}

interface Copy {
  catalog: Catalog;
  /** The latest nodes that have vanished from the catalog while this tab was open, as they were last. */
  departed: CatalogNode[];
}

interface FollowedCopy extends Copy {
  cursor: string;
  /** The token may not read all nodes and services. */
  partial: boolean;
  nodes: Map<string, NodeRows>;
}

const DEPARTED_MAX = 100;

/** Not every token can tell a server from other nodes, so those count too. But many of them must not displace a known server. */
const mayBeLostServer = ({ checks, instances }: CatalogNode) => Number(isUnreachable(checks) || instances.some(({ service }) => service.ID === SERVERS));

/** `before`: the last copy, unless the token may have lost the permission to read some of it. */
function copyOf(catalog: Catalog, before: Copy | undefined): Copy {
  const present = new Set(catalog.nodes.map(({ Node }) => Node));
  const departed = [...(before?.catalog.nodes ?? []), ...(before?.departed ?? [])].filter(({ Node }) => !present.has(Node));
  return { catalog, departed: departed.sort((a, b) => mayBeLostServer(b) - mayBeLostServer(a)).slice(0, DEPARTED_MAX) };
}

/** The part of a cursor that changes with the token's permissions. */
const viewOf = (cursor = "") => cursor.split("-")[1];

/** Changes `old` in place. It is returned itself if no row changed, so that nothing is drawn again. */
function applyChanges(old: FollowedCopy | undefined, { Cursor: cursor, Reset, Partial, Rows }: Changes): FollowedCopy {
  if (old && !Reset && Rows.length === 0) return Object.assign(old, { cursor });
  const nodes = old && !Reset ? old.nodes : new Map<string, NodeRows>();
  const changing = (name: string) => {
    const rows: NodeRows = nodes.get(name.toLowerCase()) ?? { services: new Map(), checks: new Map() };
    nodes.set(name.toLowerCase(), rows);
    rows.derived = undefined;
    return rows;
  };
  const tagLists: string[][] = [];
  for (const { Node: node, Service: service, Check: check, Removed: removed } of Rows) {
    if (node) changing(node.Node).node = node;
    if (check) changing(check.Node).checks.set(check.CheckID.toLowerCase(), check);
    if (service) {
      const number = typeof service.Tags === "number" ? service.Tags : tagLists.push(service.Tags) - 1;
      changing(service.Node).services.set(service.ID.toLowerCase(), { ...service, Tags: tagLists[number] });
    }
    if (removed?.Table === "nodes") changing(removed.Node).node = undefined;
    else if (removed) changing(removed.Node)[removed.Table as "services" | "checks"].delete(removed.ID.toLowerCase());
  }
  const derived: CatalogNode[] = [];
  for (const [name, rows] of nodes) {
    if (rows.node) derived.push((rows.derived ??= nodeOf(rows.node, [...rows.services.values()], [...rows.checks.values()])));
    else nodes.delete(name);
  }
  derived.sort((a, b) => (a.Node < b.Node ? -1 : 1));
  return { cursor, partial: Partial, nodes, ...copyOf(catalogOf(derived), Partial && viewOf(cursor) !== viewOf(old?.cursor) ? undefined : old) };
}

type Dump = (NodeRow & { Services: ServiceRow[] | null; Checks: CheckRow[] | null })[];

function fromDump(old: Copy | undefined, dump: Dump | null): Copy {
  const nodes = (dump ?? []).map(({ Services, Checks, ...node }) => nodeOf(node, Services ?? [], Checks ?? []));
  return copyOf(catalogOf(nodes), old);
}

/** A dump of 5,000 nodes with 20,000 instances is read every 30 s. */
const DUMP_REST_MS = 1.2;
const restAfterDump = ({ catalog }: Copy) => DUMP_REST_MS * catalog.nodes.reduce((sum, { instances }) => sum + 1 + instances.length, 0);

/** Servers of Consul and of older releases do not tell changes: they are asked for the whole catalog each time. */
const dumps = signal(false);

export function useCatalogCopy(): { copy: Copy | undefined; error: Error | null } {
  const changes = useLive<FollowedCopy>(dumps.value ? null : "internal/ui/catalog-changes", { merge: applyChanges, cursorOf: ({ cursor }) => cursor });
  const dump = useLive<Copy>(dumps.value ? "internal/ui/nodes" : null, { merge: fromDump, restMs: restAfterDump });
  const unknown = [404, 501].includes(changes.status.value);
  const { data, error } = dumps.value ? dump : changes;
  const copy = data.value;
  useEffect(() => {
    if (unknown) dumps.value = true;
    if (changes.data.peek()?.partial) partly.value = true; // `copy` may be that of the token before
  });
  return { copy, error: unknown ? null : error.value };
}
