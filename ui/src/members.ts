// Members, Raft servers and this agent, as the agent tells them.
import { signal } from "@preact/signals";
import { useMemo } from "preact/hooks";
import { useCatalogCopy } from "./catalog-copy";
import { leader, leaderlessSince } from "./cluster";
import { type CheckRow, type NodeRow, SERVERS, type ServiceRow, isUnreachable } from "./health";
import { type Live, useLive } from "./live";
import { datacenter, isElsewhere } from "./router";

export interface Member {
  Name: string;
  Addr: string;
  Port: number;
  Tags: Record<string, string>;
  Status: number;
}

export interface RaftServer {
  ID: string;
  Node: string;
  Address: string;
  Leader: boolean;
  Voter: boolean;
  LastIndex: number;
}

export interface AgentSelf {
  Config: { Datacenter: string; PrimaryDatacenter?: string; NodeName: string; NodeID: string; Version: string };
  Member: Member;
  DebugConfig?: { DevMode?: boolean };
  Stats: Record<string, Record<string, string>>;
  Meta: Record<string, string>;
}

const POLL_MS = 3000;
/** The members of a pool of 5,000 are read every 20 s. */
const MEMBER_REST_MS = 4;
const WAN = { wan: 1 };
/** What a server calls a peer in Raft that it has not met in gossip since its own start. */
const UNNAMED = "(unknown)";
const WORDS = ["none", "alive", "leaving", "left", "failed"];
export const ALIVE = WORDS.indexOf("alive");
const LEFT = WORDS.indexOf("left");
export const FAILED = WORDS.indexOf("failed");

export const statusWord = (member: Member): string => WORDS[member.Status] ?? "unknown";

/** Those of the agent's own pool; of another datacenter only the servers are known. */
export function useMembers(): Live<Member[]> {
  const live = useLive<Member[]>("agent/members", { every: POLL_MS, query: isElsewhere ? WAN : undefined, restMs: ({ length }) => length * MEMBER_REST_MS });
  const all = live.data.value;
  // A client agent is not in the WAN pool.
  const byCatalog = isElsewhere && all?.length === 0;
  const registered = useLive<Member[]>(byCatalog ? `health/service/${SERVERS}` : null, { every: POLL_MS, merge: registeredServers });
  const pool = useMemo(() => (isElsewhere ? { ...live, data: signal(all && serversOf(all, datacenter)) } : live), [live, all]);
  return byCatalog ? registered : pool;
}

/** The servers as their leader has registered them. */
function registeredServers(_: unknown, instances: { Node: NodeRow; Service: ServiceRow; Checks: CheckRow[] }[]): Member[] {
  return instances.map(({ Node, Service, Checks }) => ({
    Name: Node.Node, Addr: Node.Address, Port: 0, Tags: { role: "consul", id: Node.ID, port: String(Service.Port) }, Status: isUnreachable(Checks) ? FAILED : ALIVE,
  }));
}

/** The servers of all datacenters; nothing, if the agent is no server itself. */
export function useServersEverywhere(wanted: boolean): Member[] {
  return useLive<Member[]>(wanted ? "agent/members" : null, { every: POLL_MS, query: WAN }).data.value ?? [];
}

/** The servers of one datacenter, by the names that they have there. */
export function serversOf(everywhere: Member[], dc: string): Member[] {
  return everywhere
    .filter(({ Tags }) => Tags.dc === dc)
    .map((member) => ({ ...member, Name: member.Name.endsWith(`.${dc}`) ? member.Name.slice(0, -dc.length - 1) : member.Name }));
}

export interface Servers {
  servers: RaftServer[];
  loaded: boolean;
  error: Error | null;
  /** What the servers find wrong with the cluster as a whole, such as two agents of one name. */
  warnings: string[];
}

/** Raft's servers; while no server names them for lack of a leader, and for those who may not ask for them, the ones that gossip knows. */
export function useServers(): Servers {
  const raft = useRaft();
  const members = useMembers();
  const refused = raft.status.value === 403;
  const listed = refused ? [] : (raft.data.value?.Servers ?? []);
  const catalog = useCatalogCopy().copy?.catalog;
  const nameOf = ({ ID, Address }: RaftServer) =>
    members.data.value?.find(({ Tags }) => Tags.id === ID)?.Name ?? catalog?.nodes.find((node) => node.ID === ID)?.Node ?? Address;
  const known = listed.map((server) => (server.Node === UNNAMED ? { ...server, Node: nameOf(server) } : server));
  return {
    servers: known.length > 0 ? known : (members.data.value ?? []).filter((member) => isServer(member) && member.Status !== LEFT).map(asServer),
    loaded: members.at.value > 0 && (refused || raft.at.value > 0 || leaderlessSince.value !== null),
    error: raft.error.value ?? members.error.value,
    warnings: raft.warnings.value,
  };
}

function asServer({ Name, Addr, Tags }: Member): RaftServer {
  const address = `${Addr}:${Tags.port}`;
  return { ID: Tags.id, Node: Name, Address: address, Leader: address === leader.value, Voter: !Tags.nonvoter, LastIndex: 0 };
}

function useRaft(): Live<{ Servers: RaftServer[]; Index: number }> {
  // With a leader the answer is the leader's, who knows how far the others are.
  const query = leader.value ? { stale: undefined } : { stale: "" };
  return useLive("operator/raft/configuration", { every: POLL_MS, query, permission: ["operator:read"] });
}

export function useSelf(): Live<AgentSelf> {
  return useLive<AgentSelf>(isElsewhere ? null : "agent/self", { every: POLL_MS, permission: ["agent:read"] });
}

export interface Quorum {
  voters: RaftServer[];
  /** Those of them that gossip does not call alive. */
  down: RaftServer[];
  needed: number;
  /** How many more may fail while the cluster works. */
  spare: number;
}

export function quorumOf(servers: RaftServer[], members: Member[]): Quorum {
  const voters = servers.filter(({ Voter }) => Voter);
  const isAlive = (server: RaftServer) => members.find(({ Tags, Name }) => Tags.id === server.ID || Name === server.Node)?.Status === ALIVE;
  const down = voters.filter((server) => !isAlive(server));
  const needed = Math.floor(voters.length / 2) + 1;
  return { voters, down, needed, spare: Math.max(0, voters.length - down.length - needed) };
}

export const REMOVED = "failed, removed";
export const LEFT_OR_REMOVED = "left or removed";
const PHRASES: Record<string, string> = { left: "has left", failed: "has failed", [REMOVED]: "has failed, and was removed", [LEFT_OR_REMOVED]: "has left, or was removed after a failure" };

/** A result of `useFates` as "is alive" or "has left". */
export const fatePhrase = (fate: string): string => PHRASES[fate] ?? `is ${fate}`;

/**
 * Like `statusWord`, but it does not say of a dead server that it has left.
 *
 * Autopilot marks a dead server as left in the LAN pool only, so the WAN pool tells it from one that has left on purpose.
 * An agent outside that pool cannot tell. The fate is "" until that pool has been read.
 */
export function useFates(members: Member[]): (member: Member) => string {
  const hasLeft = (member: Member) => isServer(member) && member.Status === LEFT;
  const wan = useLive<Member[]>(members.some(hasLeft) ? "agent/members" : null, { every: POLL_MS, query: WAN }).data.value;
  return (member) => {
    if (!hasLeft(member)) return statusWord(member);
    if (!wan) return "";
    if (wan.length === 0) return LEFT_OR_REMOVED;
    const isDead = serversOf(wan, datacenter).some(({ Name, Status }) => Name === member.Name && [ALIVE, FAILED].includes(Status));
    return isDead ? REMOVED : statusWord(member);
  };
}

/** True unless the living servers are an odd number, and at least a known `bootstrap_expect`. */
export function lacksServers(members: Member[]): boolean {
  const alive = members.filter((member) => isServer(member) && member.Status === ALIVE);
  const expected = Math.max(0, ...alive.map(({ Tags }) => Number(Tags.expect) || 0));
  return expected < 2 || alive.length < expected || alive.length % 2 === 0;
}

/** A sentence for each dead server that Raft has lost, until another has replaced it. */
export function useRemovedServers(servers: RaftServer[], members: Member[]): string[] {
  const gone = lacksServers(members) ? members.filter((member) => isServer(member) && !servers.some(({ Node }) => Node === member.Name)) : [];
  const fateOf = useFates(gone);
  return gone.flatMap((member) => {
    const fate = member.Status === FAILED ? REMOVED : fateOf(member);
    return [REMOVED, LEFT_OR_REMOVED].includes(fate) ? `${member.Name} ${fatePhrase(fate)}.` : [];
  });
}

export const isServer = (member: Member): boolean => member.Tags.role === "consul";

export interface ServerHealth {
  ID: string;
  Name: string;
  SerfStatus: string;
  LastContact: string;
  LastTerm: number;
  Leader: boolean;
  Healthy: boolean;
  /** Only of a sick server, the cause first. */
  Problems?: { Reason: string; Since: string }[];
  /** Only of a server that runs out of disk, memory or quota. It may be healthy. */
  Warnings?: { Kind: string; Reason: string }[];
}

/** The members, with the servers among them that the token may not see, as far as autopilot describes those. */
export function withHiddenServers(members: Member[], judged: ServerHealth[]): Member[] {
  const hidden = judged.filter(({ ID, Name }) => !members.some((member) => member.Tags.id === ID || member.Name === Name));
  return [...members, ...hidden.map(({ ID, Name, SerfStatus }) => ({ Name, Addr: "", Port: 0, Tags: { role: "consul", id: ID, pyconsul: "–" }, Status: WORDS.indexOf(SerfStatus) }))];
}

/** `Time`: of the newest backup. If none was `Saved`, when a snapshot agent first registered. */
export interface LastBackup {
  Time: string;
  Saved: boolean;
}

const HEALTH_POLL_MS = 5000;

/** What autopilot thinks of the servers: an answer of 429 says that not all is well, with the same body. */
export function useHealth(): Live<{ Healthy: boolean; FailureTolerance: number; Servers: ServerHealth[] | null; LastBackup?: LastBackup }> {
  return useLive(leader.value ? "operator/autopilot/health" : null, { every: HEALTH_POLL_MS, accept: [429], query: { stale: undefined, warnings: "" }, permission: ["operator:read"] });
}

/** pyconsul's own version, which agents state since 0.2.0. */
export function versionOf(member: Member): string {
  return member.Tags.pyconsul ?? (isElsewhere ? "" : "before 0.2.0");
}
