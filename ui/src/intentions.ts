// Intentions: which one decides a connection, and how to write one without losing what the web UI does not edit.
//
// A write names one source, so the rest of the destination's config entry stays. Intentions of cluster peers are never written.
import { call } from "./api";
import { type Live, useLive } from "./live";
import { type Ends, parseIntentionId } from "./paths";
import { isElsewhere } from "./router";

export type Action = "allow" | "deny";

export interface JwtRequirement {
  Providers?: { Name: string; VerifyClaims?: { Path?: string[]; Value?: string }[] }[];
}

export interface HeaderMatch {
  Name: string;
  Present?: boolean;
  Exact?: string;
  Prefix?: string;
  Suffix?: string;
  Regex?: string;
  Invert?: boolean;
}

export interface Permission {
  Action: Action;
  HTTP?: { PathExact?: string; PathPrefix?: string; PathRegex?: string; Methods?: string[]; Header?: HeaderMatch[] };
  JWT?: JwtRequirement;
}

export interface Intention extends Ends {
  /** Only if it was made by the legacy API. */
  ID?: string;
  /** An intention has an action or L7 permissions, never both. */
  Action?: Action;
  Permissions?: Permission[];
  Description?: string;
  /** Of the destination's config entry; a legacy intention has metadata of its own. */
  Meta?: Record<string, string>;
  JWT?: JwtRequirement;
  Precedence?: number;
}

export const WILDCARD = "*";
const PATH = "connect/intentions";

/** All that the token may read, by precedence. The permission on `*` means: on any service. */
export const useIntentions = (): Live<Intention[]> => useLive(PATH, { permission: ["intention:read", WILDCARD] });

export const isConnectDisabled = (error: Error | null): boolean => error?.message.includes("Connect must be enabled") ?? false;

// As on the servers, destinations are compared ignoring case, and sources are not.
export const hasDestination = (each: Ends, name: string): boolean => each.DestinationName.toLowerCase() === name.toLowerCase();
export const appliesTo = (each: Ends, destination: string): boolean => each.DestinationName === WILDCARD || hasDestination(each, destination);
export const appliesFrom = (each: Ends, source: string, peer?: string): boolean => each.SourcePeer === peer && (each.SourceName === WILDCARD || each.SourceName === source);

/** The intention with exactly these ends. */
export function findExact(all: Intention[], ends: Ends): Intention | undefined {
  return all.find((each) => each.SourceName === ends.SourceName && each.SourcePeer === ends.SourcePeer && hasDestination(each, ends.DestinationName));
}

/** By the last segment of its address. */
export function findById(all: Intention[], id: string): Intention | undefined {
  const ends = parseIntentionId(id);
  return ends ? findExact(all, ends) : all.find(({ ID }) => ID === id);
}

/** The intention that decides a connection; without one, the default policy does. `all` is ordered by precedence. */
export function findDeciding(all: Intention[], { SourceName, SourcePeer, DestinationName }: Ends): Intention | undefined {
  return all.find((each) => appliesFrom(each, SourceName, SourcePeer) && appliesTo(each, DestinationName));
}

/**
 * The narrower intentions that decide some of the connections between these ends, if there is none for the ends themselves.
 * Only `* → name` has any: it takes precedence over each `source → *`, although it does not cover that.
 */
export function findNarrower(others: Intention[], { SourceName, DestinationName }: Ends): Intention[] {
  if (SourceName !== WILDCARD || DestinationName === WILDCARD) return [];
  return others.filter((each) => !each.SourcePeer && each.SourceName !== WILDCARD && each.DestinationName === WILDCARD
    && findDeciding(others, { SourceName: each.SourceName, DestinationName }) === each);
}

export const isSame = (a: Intention, b: Intention): boolean => JSON.stringify(bodyOf(a)) === JSON.stringify(bodyOf(b));

/** In a query, a slash separates a namespace from the name. */
export const fitsQuery = ({ SourceName, DestinationName }: Ends): boolean => !(SourceName + DestinationName).includes("/");

/** As the servers read a name in a query: `default/web` is the service `web` in the only namespace. */
export const withoutNamespace = (name: string): string => name.replace(/^(default\/){1,2}(?=[^/]+$)/, "");

/** Whether the intention endpoints can name it; the others can be changed in their config entry only. */
export const isEditable = (each: Intention): boolean => !each.SourcePeer && (each.ID !== undefined || fitsQuery(each));

const queryOf = ({ SourceName, DestinationName }: Ends) => ({ source: SourceName, destination: DestinationName });

function bodyOf({ SourceName, DestinationName, Action, Permissions, Description, Meta }: Intention): object {
  return { SourceName, DestinationName, SourceType: "consul", Action: Permissions ? undefined : Action, Permissions, Description, Meta };
}

/**
 * All intentions as they are now, and not from a stale read, for the check before `intention` is written.
 *
 * Consul's servers write by the source's name alone, so they may change a peer's intention in place of the local one.
 * pyconsul's servers tell the two apart. This throws if there is such an intention, and the servers may be Consul's.
 */
export async function readBeforeWriting(intention: Intention): Promise<Intention[]> {
  const read = async () => (await call<Intention[]>("GET", PATH)).data;
  const all = await read();
  const peered = all.find((each) => each.SourcePeer && each.SourceName === intention.SourceName && hasDestination(each, intention.DestinationName));
  if (!peered || findExact(all, intention)?.ID) return all;
  if (await primaryRunsPyconsul()) return read();
  throw new Error(
    `Nothing was done: the peer ${peered.SourcePeer} has an intention with the same names, which a primary datacenter that runs Consul might change instead. `
    + `Edit the config entry service-intentions/${intention.DestinationName} there.`,
  );
}

async function primaryRunsPyconsul(): Promise<boolean> {
  const own = await call<{ Config?: { PrimaryDatacenter?: string } }>("GET", "agent/self", { accept: [403], aside: true });
  const primary = own.data.Config?.PrimaryDatacenter;
  // Without agent:read, and for another datacenter, any datacenter may be the primary.
  const candidates = primary && !isElsewhere ? [primary] : (await call<string[]>("GET", "catalog/datacenters")).data;
  // Only pyconsul's servers have this endpoint.
  const answers = await Promise.all(candidates.map((dc) => call("GET", "internal/ui/sessions", { query: { dc }, accept: [404, 500, 501], aside: true })));
  return answers.every(({ status }) => status === 200);
}

/** `all`: those that exist. Beside legacy intentions it becomes one, too, because Consul's servers would drop their IDs. */
export async function create(intention: Intention, all: Intention[]): Promise<void> {
  const siblings = all.filter((each) => hasDestination(each, intention.DestinationName));
  if (fitsQuery(intention) && (siblings.length === 0 || siblings.some(({ ID }) => !ID))) await update(intention);
  else await call("POST", PATH, { body: JSON.stringify(bodyOf(intention)) });
}

export async function update(intention: Intention): Promise<void> {
  await write("PUT", intention, JSON.stringify(bodyOf(intention)));
}

export async function remove(intention: Intention): Promise<void> {
  await write("DELETE", intention);
}

/** By its ID if it has one, which a write by its names would drop. */
function write(method: string, intention: Intention, body?: string): Promise<unknown> {
  return intention.ID ? call(method, `${PATH}/${intention.ID}`, { body }) : call(method, `${PATH}/exact`, { query: queryOf(intention), body });
}

/** The servers' decision, which also counts intentions that the token may not read. */
export async function check(ends: Ends, signal: AbortSignal): Promise<boolean> {
  return (await call<{ Allowed: boolean }>("GET", `${PATH}/check`, { query: { stale: "", ...queryOf(ends) }, signal })).data.Allowed;
}
