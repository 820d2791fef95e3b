// Members of the cluster: what gossip says of them, what they run, and what they hold.
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { type LiveCatalog, useCatalog } from "../catalog";
import { leader } from "../cluster";
import { useChanged } from "../changed";
import { NODES, SERVICES, SESSIONS, type Scope, counted, partsOf, shortCount } from "../coverage";
import { ListTools, NothingFound, passes, searchText } from "../facets";
import { META, matcher } from "../filter";
import { withCount } from "../format";
import { type CatalogInstance, type CatalogNode, GOSSIP, type Health, STATES, type Tally, compareStates, healthOf, isUnreachable, sourceOf, stateOfTally, tally, wordsFor } from "../health";
import { type Live, useLive } from "../live";
import type { LostServer } from "../lost-servers";
import { ALIVE, FAILED, type Member, REMOVED, isServer, useFates, useMembers, useServers, versionOf } from "../members";
import { paths } from "../paths";
import { isElsewhere, location_ } from "../router";
import { type Session, useSessionList, useSessions } from "../sessions";
import { Address, type Column, DataTable, compareText } from "../table";
import { Badge, CopyButton, Facts, Link, Notice, PageHead, Status, StatusOf, Tabs } from "../ui";
import { Absent, type Claim, Missing, None, Waiting } from "../waiting";
import { NodeActions } from "./actions";
import { InstanceCounts, LostServers, RowTags, Sources, StateOf } from "./catalog-parts";
import { type Check, CheckList } from "./services";
import { SessionTable } from "./sessions";

interface Coordinate {
  Node: string;
  Coord: { Vec: number[]; Error: number; Adjustment: number; Height: number };
}

/** Its health is that of its own checks, without those of its services. */
interface Row extends Health {
  name: string;
  address: string;
  id: string;
  member?: Member;
  /** The member's status in words; "" if it is no member, or while that is being found out. */
  fate: string;
  meta: Record<string, string>;
  leads: boolean;
  voter: boolean;
  /** It is a dead server that the catalog has dropped. */
  lost: boolean;
  /** What is known of its instances. */
  claim: Claim;
  instances: CatalogInstance[];
  counts: Tally;
  sessions: number;
  rtt: number | null;
}

/** Estimated time (ms) of a way there and back between two coordinates. */
function roundTrip(a: Coordinate["Coord"], b: Coordinate["Coord"]): number {
  const squares = a.Vec.reduce((sum, value, at) => sum + (value - b.Vec[at]) ** 2, 0);
  const distance = Math.sqrt(squares) + a.Height + b.Height;
  const adjusted = distance + a.Adjustment + b.Adjustment;
  return (adjusted > 0 ? adjusted : distance) * 1000;
}

const POLL_MS = 5000;

/** The coordinates of 5,000 nodes are read once a minute. */
const COORDINATE_REST_MS = 12;

type Coordinates = Map<string, Coordinate["Coord"]>;

function useCoordinates(): [coordinates: Coordinates, isRead: boolean] {
  const live = useLive<Coordinate[]>("coordinate/nodes", { every: POLL_MS, restMs: ({ length }) => length * COORDINATE_REST_MS });
  const list = live.data.value;
  return [useMemo(() => new Map((list ?? []).map(({ Node, Coord }) => [Node, Coord])), [list]), live.at.value > 0];
}

function between(coordinates: Coordinates, a: string, b: string): number | null {
  const [from, to] = [coordinates.get(a), coordinates.get(b)];
  return from && to && from !== to ? roundTrip(from, to) : null;
}

/** Of another datacenter, gossip tells only the servers; what its leader says of the others is in the catalog. */
function memberByCheck(node: CatalogNode | undefined): Member | undefined {
  const check = isElsewhere ? node?.checks.find(({ CheckID }) => CheckID === GOSSIP) : undefined;
  return check && { Name: check.Node, Addr: "", Port: 0, Tags: {}, Status: check.Status === "passing" ? ALIVE : FAILED };
}

/** Its checks have gone with it. */
function healthOfLost({ isDead }: LostServer): Health {
  const state = isDead ? "critical" : "warning";
  return { state, states: [state] };
}

function useRows(): { rows: Row[]; loaded: boolean; complete: boolean } & Omit<LiveCatalog, "catalog"> {
  const members = useMembers();
  const known = useServers();
  const { catalog, lost, error } = useCatalog();
  const fateOf = useFates(members.data.value ?? []);
  const sessions = useSessionList() ?? [];
  const [coordinates] = useCoordinates();
  const self = members.data.value?.find(({ Addr }) => Addr === window.location.hostname)?.Name ?? "";
  // These are new lists after each poll, and mostly the same.
  const polled = JSON.stringify([known.servers.map(({ ID, Node, Leader, Voter }) => [ID, Node, Leader, Voter]), sessions.map(({ Node }) => Node), members.data.value?.filter(isServer).map(fateOf), lost.map(({ name, isDead }) => [name, isDead])]);
  const rows = useMemo(() => {
    const nodes = new Map((catalog?.nodes ?? []).map((node) => [node.Node, node]));
    const memberOf = new Map((members.data.value ?? []).map((member) => [member.Name, member]));
    const sessionsOf = Map.groupBy(sessions, ({ Node }) => Node);
    return [...new Set([...nodes.keys(), ...memberOf.keys()])].sort().map((name): Row => {
      const node = nodes.get(name);
      const member = memberOf.get(name) ?? memberByCheck(node);
      const server = known.servers.find(({ ID, Node }) => (member?.Tags.id ? ID === member.Tags.id : Node === name));
      const instances = node?.instances ?? [];
      const loss = lost.find((each) => each.name === name);
      return {
        ...(loss ? healthOfLost(loss) : healthOf(node?.checks ?? [])),
        name,
        address: node?.Address ?? member?.Addr ?? "",
        id: node?.ID ?? member?.Tags.id ?? "",
        member,
        fate: member ? fateOf(member) : "",
        meta: node?.Meta ?? {},
        leads: Boolean(leader.value) && Boolean(server?.Leader),
        voter: server?.Voter ?? false,
        lost: !!loss,
        claim: { of: SERVICES, lost: !!loss, unread: !catalog },
        instances,
        counts: tally(instances),
        sessions: sessionsOf.get(name)?.length ?? 0,
        rtt: between(coordinates, self, name),
      };
    });
  }, [catalog, members.data.value, polled, coordinates, leader.value, self]);
  const loaded = members.at.value > 0 && catalog !== undefined;
  return { rows, loaded, complete: loaded && known.loaded && leader.value !== null, lost, error: error ?? members.error.value };
}

const compareServices = (a: Row, b: Row) => compareStates(stateOfTally(a.counts), stateOfTally(b.counts));

function Fate({ word }: { word: string }): JSX.Element | null {
  return word === REMOVED ? <Status level="bad">{word}</Status> : word ? <StatusOf word={word} /> : null;
}

function NodeHealth({ row: { name, state, claim } }: { row: Row }): JSX.Element {
  return state === "empty" && claim.unread ? <Absent text="none" of={partsOf("node", name)} unread /> : <StateOf state={state} />;
}

export function NodesPage({ dc }: { dc: string }): JSX.Element {
  const { rows, loaded, complete, error } = useRows();
  const query = location_.value.query;
  const shown = useMemo(() => {
    const filter = query.get("filter") ?? "";
    const match = matcher(filter, ["node", "status", "address", META]);
    return rows.filter(
      (row) =>
        passes("status", ...row.states) &&
        (!filter || match({
          text: searchText({ Node: [row.name], Address: [row.address], Meta: Object.entries(row.meta).flat() }),
          fields: { node: [row.name], address: [row.address], status: [...wordsFor(row.states), row.fate] },
          meta: row.meta,
        })),
    );
  }, [rows, query]);
  const changed = useChanged(complete ? rows : undefined, ({ name }) => name, (row) => [row.state, stateOfTally(row.counts), row.fate, row.leads, row.voter].join(" "));
  const columns: Column<Row>[] = [
    {
      id: "Node", title: "Node", main: true, width: "minmax(5rem, 3fr)", sort: (a, b) => compareText(a.name, b.name),
      render: ({ name, member, leads, voter }) => (
        <span class="marks">
          <Link class="row-link" data-row to={paths.node(dc, name)} title={name}>{name}</Link>
          {leads ? <Badge kind="accent">Leader</Badge> : member && isServer(member) && <Badge>{voter ? "Server" : "Server, not voting"}</Badge>}
        </span>
      ),
    },
    { id: "Status", title: "Node checks", width: "8.25rem", sort: (a, b) => compareStates(a.state, b.state) || compareServices(a, b), render: (row) => <NodeHealth row={row} /> },
    { id: "services", title: "Services", width: "minmax(8rem, 2.5fr)", sort: (a, b) => compareServices(a, b) || b.instances.length - a.instances.length, render: (row) => <InstanceCounts counts={row.counts} claim={row.claim} /> },
    { id: "Member", title: "Member", width: "5.5rem", render: ({ member, fate }) => (member ? <Fate word={fate} /> : <span class="hint">external</span>) },
    { id: "address", title: "Address", width: "minmax(9rem, 1.4fr)", address: true, render: ({ address }) => <span class="with-copy"><Address text={address} /> <CopyButton text={address} what={`the address ${address}`} /></span> },
    { id: "version", title: "Version", width: "minmax(4rem, 0.8fr)", wideOnly: true, render: ({ member }) => (member ? versionOf(member) : "") },
  ];
  if (rows.some(({ sessions }) => sessions > 0)) {
    columns.push({ id: "sessions", title: "Sessions", width: "4.25rem", numeric: true, sort: (a, b) => a.sessions - b.sessions, render: ({ sessions }) => shortCount(SESSIONS, sessions) });
  }
  if (rows.some(({ rtt }) => rtt !== null)) {
    columns.push({ id: "rtt", title: "Round trip", width: "5.25rem", numeric: true, wideOnly: true, sort: (a, b) => (a.rtt ?? 0) - (b.rtt ?? 0), render: ({ rtt }) => (rtt === null ? "" : `${rtt.toFixed(2)} ms`) });
  }
  return (
    <>
      <PageHead title="Nodes" count={loaded ? counted(NODES, rows.length, "node") : undefined} />
      <ListTools
        label="Filter nodes" shown={shown.length} total={rows.length} properties={["Node", "Address", "Meta"]}
        facets={[{ name: "status", title: "Status", values: STATES, present: rows.flatMap(({ states }) => states) }]}
      />
      {!loaded ? <Waiting what="the nodes" error={error} /> : rows.length === 0 ? <None title="No node is registered" what="nodes" of={NODES} /> : shown.length === 0 ? <NothingFound what="nodes" of={NODES} /> : (
        <DataTable label="Nodes" columns={columns} rows={shown} rowKey={({ name }) => name} defaultSort="Status:asc" changed={changed} />
      )}
    </>
  );
}

/** The title of a tab. Its count is missing until the rows have been read. */
const tabTitle = (title: string, of: Scope, isRead: boolean, { length }: unknown[]) => withCount(title, isRead ? shortCount(of, length) : "");

export function NodePage({ dc, name, tab }: { dc: string; name: string; tab: string }): JSX.Element {
  const { rows, loaded, lost, error } = useRows();
  const sessions = useSessions();
  const checks = useLive<Check[]>(`health/node/${encodeURIComponent(name)}`);
  const [coordinates, measured] = useCoordinates();
  const row = rows.find((each) => each.name === name);
  const own = checks.data.value ?? [];
  const held = (sessions.data.value ?? []).filter(({ Node }) => Node === name);
  const trips = [...coordinates.keys()]
    .map((node) => ({ node, ms: between(coordinates, name, node) }))
    .filter((each): each is { node: string; ms: number } => each.ms !== null)
    .sort((a, b) => a.ms - b.ms);
  const tabs = [
    { id: "health-checks", title: tabTitle("Health checks", SERVICES, checks.at.value > 0, own) },
    { id: "service-instances", title: tabTitle("Services", SERVICES, !!row?.instances.length || (loaded && !row?.lost), row?.instances ?? []) },
    ...(trips.length > 0 || tab === "round-trip-time" ? [{ id: "round-trip-time", title: "Round-trip times" }] : []),
    { id: "lock-sessions", title: tabTitle("Sessions", SESSIONS, sessions.at.value > 0, held) },
    { id: "metadata", title: "Metadata" },
  ].map((each) => ({ ...each, to: paths.node(dc, name, each.id) }));
  return (
    <>
      <PageHead
        title={name}
        above={<nav class="crumbs" aria-label="Path"><ol><li><Link to={paths.nodes(dc)}>Nodes</Link></li><li><span>{name}</span></li></ol></nav>}
        heading={<>{name} {row?.leads && <Badge kind="accent">Leader</Badge>}</>}
      >
        {row && checks.at.value > 0 && <NodeActions node={name} member={row.member} checks={own} />}
      </PageHead>
      {!loaded && !row ? <Waiting what="this node" error={error} /> : !row ? (
        <Missing what="node" of={partsOf("node", name)} />
      ) : (
        <>
          <LostServers dc={dc} servers={lost.filter((each) => each.name === name)} />
          {row.member?.Status === FAILED && !row.lost && checks.at.value > 0 && !isUnreachable(own) && (
            <Notice level="bad" title="This node has failed. Its checks are those from before, until a leader records the failure." />
          )}
          <Facts
            facts={[
              ["Address", <>{row.address} <CopyButton text={row.address} what="the address" /></>],
              ["Node checks", <NodeHealth row={row} />],
              ["Services", <InstanceCounts counts={row.counts} claim={row.claim} />],
              ["Member", row.member ? <Fate word={row.fate} /> : "not a member"],
              ["Role", row.member && isServer(row.member) ? (row.voter ? "server, votes" : "server, does not vote") : row.member ? "client" : "external"],
              ["Version", row.member ? versionOf(row.member) : "–"],
              ["ID", row.id ? <><code class="break">{row.id}</code> <CopyButton text={row.id} what="the node's id" /></> : "–"],
            ]}
          />
          <Tabs tabs={tabs} current={tab} />
          {tab === "health-checks" && (checks.at.value === 0 ? <Waiting what="the checks" error={checks.error.value} /> : own.length > 0 ? <CheckList node={name} checks={own} /> : <None title="This node has no checks" what="checks of this node" {...row.claim} />)}
          {tab === "service-instances" && <NodeServices dc={dc} name={name} instances={row.instances} claim={row.claim} />}
          {tab === "round-trip-time" && <RoundTrips dc={dc} trips={trips} isRead={measured} />}
          {tab === "lock-sessions" && <NodeSessions dc={dc} sessions={held} live={sessions} />}
          {tab === "metadata" && <Metadata row={row} />}
        </>
      )}
    </>
  );
}

function NodeServices({ dc, name, instances, claim }: { dc: string; name: string; instances: CatalogInstance[]; claim: Claim }): JSX.Element {
  if (instances.length === 0) return <None title="No service is registered on this node" what="services on this node" {...claim} />;
  const pathOf = ({ service }: CatalogInstance, part?: string) => paths.instance(dc, service.Service, name, service.ID, part);
  const columns: Column<CatalogInstance>[] = [
    {
      id: "name", title: "Service", main: true, width: "minmax(0, 1.5fr)", sort: (a, b) => compareText(a.service.Service, b.service.Service),
      render: (each) => <span class="marks"><Link class="row-link" data-row to={pathOf(each)}>{each.service.Service}</Link><Sources sources={[sourceOf(each.service)]} /></span>,
    },
    { id: "Status", title: "Status", width: "8.25rem", sort: (a, b) => compareStates(a.state, b.state), render: ({ state }) => <StateOf state={state} /> },
    { id: "id", title: "ID", render: ({ service }) => service.ID },
    { id: "port", title: "Port", width: "4rem", numeric: true, render: ({ service }) => (service.Port ? String(service.Port) : "") },
    { id: "tags", title: "Tags", width: "minmax(0, 2.5fr)", render: (each) => <RowTags tags={each.service.Tags ?? []} all={pathOf(each, "metadata")} /> },
  ];
  return <DataTable label={`Services on ${name}`} columns={columns} rows={instances} rowKey={({ service }) => service.ID} defaultSort="name:asc" />;
}

function RoundTrips({ dc, trips, isRead }: { dc: string; trips: { node: string; ms: number }[]; isRead: boolean }): JSX.Element {
  if (trips.length === 0) return <None title="There are no coordinates of other nodes yet" what="coordinates of other nodes" of={NODES} unread={!isRead} />;
  const most = Math.max(...trips.map(({ ms }) => ms));
  const middle = trips[Math.floor(trips.length / 2)].ms;
  return (
    <>
      <p>Fastest {trips[0].ms.toFixed(2)} ms, median {middle.toFixed(2)} ms, slowest {most.toFixed(2)} ms. Estimated from network coordinates.</p>
      <DataTable
        label="Round-trip times"
        rows={trips}
        rowKey={({ node }) => node}
        defaultSort="ms:asc"
        columns={[
          { id: "node", title: "Node", main: true, sort: (a, b) => compareText(a.node, b.node), render: ({ node }) => <Link class="row-link" data-row to={paths.node(dc, node)}>{node}</Link> },
          { id: "ms", title: "Time", width: "7rem", numeric: true, sort: (a, b) => a.ms - b.ms, render: ({ ms }) => `${ms.toFixed(2)} ms` },
          { id: "bar", title: "Compared", width: "minmax(0, 2fr)", wideOnly: true, render: ({ ms }) => <span class="bar" style={{ width: `${Math.max(2, (100 * ms) / most)}%` }} /> },
        ]}
      />
    </>
  );
}

function NodeSessions({ dc, sessions, live }: { dc: string; sessions: Session[]; live: Live<Session[]> }): JSX.Element {
  if (live.at.value === 0) return <Waiting what="the sessions" error={live.error.value} />;
  if (sessions.length === 0) return <None title="No session belongs to this node" what="sessions of this node" of={SESSIONS} />;
  return <SessionTable dc={dc} sessions={sessions} readAt={live.at.value} refresh={live.refresh} />;
}

function Metadata({ row }: { row: Row }): JSX.Element {
  const facts = [...Object.entries(row.meta), ...Object.entries(row.member?.Tags ?? {}).map(([name, value]) => [`tag ${name}`, value])].filter(([, value]) => value !== "");
  return facts.length === 0 ? <None title="There is no metadata" what="metadata" {...row.claim} of={partsOf("node", row.name)} /> : <Facts facts={facts as [string, string][]} />;
}

