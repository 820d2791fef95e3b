// What Docker engines keep in the store, decoded: engines, overlay networks, endpoints. What is damaged the agent tells
// (damages.ts). Shapes: pyconsul/docker/scan.py. A value of an unknown shape becomes a problem of its row.
//
// An engine registers as HOST:PORT in a folder, usually docker/nodes/, and is alive while a session holds that key.
import { computed, effect, signal } from "@preact/signals";
import { useEffect, useMemo, useState } from "preact/hooks";
import { call } from "./api";
import { leader, now } from "./cluster";
import { type Scope, keysBelow, seesAll } from "./coverage";
import { asText, fromBase64 } from "./bytes";
import { locateDocker } from "./docker-location";
import { ENGINE_KEYS, NETWORK_KEYS, USUAL, chosenPrefix, enginesFolder, foundLocation, prefixInUse } from "./docker-prefix";
import { formatNumber } from "./format";
import { type RawEntry, justBefore, keyUrl } from "./kv";
import { paused, useLive, visible } from "./live";
import { may } from "./permissions";
import { token } from "./settings";
import { unfold } from "./json";

export interface Engine {
  address: string;
  host: string;
  entry: RawEntry;
  problems: string[];
}

export interface Subnet {
  subnet: string;
  gateway: string;
  vni: number;
}

export interface Endpoint {
  id: string;
  networkId: string;
  network: string;
  name: string;
  address: string;
  mac: string;
  /** Address of the host that runs it. */
  host: string;
  sandbox: string;
  aliases: string[];
  ports: string[];
  key: string;
  problems: string[];
}

export interface Network {
  id: string;
  name: string;
  driver: string;
  subnets: Subnet[];
  internal: boolean;
  encrypted: boolean;
  /** Its removal has begun: what belongs to it goes bit by bit. */
  inRemoval: boolean;
  created: string;
  endpoints: Endpoint[];
  key: string;
  raw: string;
  problems: string[];
}

export interface Pool {
  subnet: string;
  used: number;
  total: number;
}

interface DecodedKeys {
  prefix: string;
  engines: Engine[];
  networks: Network[];
  endpoints: Endpoint[];
  /** Where containers are connected, but no engine is registered: it is down, or its agent or its host is. */
  silentHosts: string[];
  /** Endpoints whose network is unknown. */
  strays: Endpoint[];
  pools: Pool[];
  /** There is no engine and no network. */
  empty: boolean;
  /** Also without a network, its other keys may be left, and be damaged. */
  hasKeys: boolean;
  /** The token may see all keys of the networks. Otherwise a missing one is no problem. */
  complete: boolean;
}

export interface Docker extends DecodedKeys {
  /** What is known of `engines`, and so of `silentHosts`. */
  ofEngines: { of: Scope; unread: boolean };
  /** No engine is hidden, or still looked for. */
  hasAllEngines: boolean;
}

type Json = Record<string, unknown>;

function readJson(entry: RawEntry): unknown {
  const text = asText(fromBase64(entry.Value));
  if (text === null || text === "") return undefined;
  try {
    return unfold(JSON.parse(text));
  } catch {
    return undefined;
  }
}

const object = (value: unknown): Json => (value !== null && typeof value === "object" && !Array.isArray(value) ? (value as Json) : {});
const list = (value: unknown): unknown[] => (Array.isArray(value) ? value : []);
const text = (value: unknown): string => (typeof value === "string" ? value : typeof value === "number" ? String(value) : "");

export function hostOf(address: string): string {
  const bracket = /^\[([^\]]+)\](?::\d+)?$/.exec(address);
  if (bracket) return bracket[1];
  return address.split(":").length === 2 ? address.split(":")[0] : address;
}

/** Total and used bits of a libnetwork bit set; null for another shape. */
function bitSet(sequence: string): { total: number; used: number } | null {
  try {
    const bytes = fromBase64(sequence);
    if (bytes.length < 16) return null;
    const view = new DataView(bytes.buffer, bytes.byteOffset);
    const total = Number(view.getBigUint64(0));
    return { total, used: total - Number(view.getBigUint64(8)) };
  } catch {
    return null;
  }
}

export function decodeDocker(entries: RawEntry[], prefix: string, ofEngines = prefix + ENGINE_KEYS, complete = true): DecodedKeys {
  const engines: Engine[] = [];
  const networks = new Map<string, Network>();
  const endpoints: Endpoint[] = [];
  const overlays = new Map<string, { subnets: Subnet[]; secure: boolean }>();
  const pools: Pool[] = [];

  for (const entry of entries) {
    const path = entry.Key.slice(prefix.length);
    const parts = path.split("/");
    const name = entry.Key.slice(ofEngines.length);
    if (entry.Key.startsWith(ofEngines) && /^[^/]+$/.test(name)) engines.push(engineOf(entry, name));
    if (!entry.Key.startsWith(prefix + NETWORK_KEYS)) continue;
    const [, , kind, ...rest] = parts;
    const value = () => readJson(entry);
    if (kind === "network" && rest[0]) networks.set(rest[0], networkOf(entry, rest[0], value()));
    else if (kind === "endpoint" && rest[0] && rest[1]) endpoints.push(endpointOf(entry, rest[0], rest[1], value()));
    else if (kind === "overlay" && rest[0] === "network" && rest[1]) overlays.set(rest[1], overlayOf(value()));
    else if (kind === "ipam" && rest[1] === "data" && rest.length > 4) {
      const bits = bitSet(text(object(value()).sequence));
      if (bits) pools.push({ subnet: rest.slice(3, 5).join("/"), ...bits });
    }
  }

  const hosts = new Set(engines.map(({ host }) => host));
  for (const endpoint of endpoints) {
    const network = networks.get(endpoint.networkId);
    if (network) {
      network.endpoints.push(endpoint);
      endpoint.network = network.name;
    }
  }
  for (const network of networks.values()) judge(network, overlays.get(network.id), complete);
  const byName = (a: { name: string }, b: { name: string }) => (a.name < b.name ? -1 : 1);
  return {
    prefix,
    engines,
    networks: [...networks.values()].sort(byName),
    endpoints,
    silentHosts: [...new Set(endpoints.map(({ host }) => hostOf(host)))].filter((host) => host && !hosts.has(host)).sort(),
    strays: endpoints.filter(({ networkId }) => !networks.has(networkId)),
    pools,
    empty: engines.length === 0 && networks.size === 0,
    hasKeys: entries.length > 0,
    complete,
  };
}

function engineOf(entry: RawEntry, address: string): Engine {
  const problems = entry.Session ? [] : ["no session holds it, so it stays when the engine is gone"];
  return { address, host: hostOf(address), entry, problems };
}

function networkOf(entry: RawEntry, id: string, value: unknown): Network {
  const fields = object(value);
  const network: Network = {
    id,
    name: text(fields.name) || id.slice(0, 12),
    driver: text(fields.networkType),
    subnets: [],
    internal: fields.internal === true,
    encrypted: false,
    inRemoval: fields.inDelete === true,
    created: text(fields.created),
    endpoints: [],
    key: entry.Key,
    raw: asText(fromBase64(entry.Value)) ?? "",
    problems: [],
  };
  if (value === undefined || !fields.name) network.problems.push("its value is not what Docker writes");
  for (const info of list(fields.ipamV4Info)) {
    const data = object(object(info).IPAMData);
    if (text(data.Pool)) network.subnets.push({ subnet: text(data.Pool), gateway: text(data.Gateway), vni: 0 });
  }
  return network;
}

function overlayOf(value: unknown): { subnets: Subnet[]; secure: boolean } {
  // Old engines store only the list.
  const fields = object(value);
  const subnets = list(Array.isArray(value) ? value : fields.subnets).map((each) => {
    const subnet = object(each);
    return { subnet: text(subnet.SubnetIP), gateway: text(subnet.GwIP), vni: Number(subnet.Vni) || 0 };
  });
  return { subnets, secure: fields.secure === true };
}

function judge(network: Network, overlay: { subnets: Subnet[]; secure: boolean } | undefined, complete: boolean): void {
  if (overlay && overlay.subnets.length > 0) network.subnets = overlay.subnets;
  network.encrypted = overlay?.secure ?? false;
  if (network.inRemoval) return;
  if (complete) {
    if (network.subnets.length === 0) network.problems.push("there is no subnet data for it");
    else if (network.driver === "overlay" && !overlay) network.problems.push("the overlay driver stored no VXLAN id for it");
  }
  const seen = new Map<string, string>();
  for (const endpoint of network.endpoints) {
    const other = endpoint.address && seen.get(endpoint.address);
    if (other) endpoint.problems.push(`its address is also that of ${other}`);
    seen.set(endpoint.address, endpoint.name);
  }
}

function endpointOf(entry: RawEntry, networkId: string, id: string, value: unknown): Endpoint {
  const fields = object(value);
  const face = object(fields.ep_iface);
  return {
    id,
    networkId,
    network: networkId.slice(0, 12),
    name: text(fields.name) || id.slice(0, 12),
    address: text(face.addr),
    mac: text(face.mac),
    host: text(fields.locator),
    sandbox: text(fields.sandbox),
    aliases: list(fields.myAliases).map(text).filter(Boolean),
    ports: list(fields.exposed_ports).map((port) => text(object(port).Port)).filter(Boolean),
    key: entry.Key,
    problems: value === undefined ? ["its value is not what Docker writes"] : [],
  };
}

// Where the keys are

/** A folder with more is not read: a part of Docker's keys would look like damage. */
const KEYS_MAX = 100_000;

/** The folder of networks that engines share by pyconsul's plugin. */
export const SHARED = "docker-network/";
const LOOK_MS = 2000;
const MENU_LOOK_MS = 10_000;
const seen = signal<readonly string[]>([]);

/** Asks for the one name at the top that is this folder, if it exists. */
const queryFor = (folder: string) => ({ keys: "", separator: "/", stale: "", "page-size": 1, after: justBefore(folder) });

/** Whether a folder at the top is there. Browsers list an answer of 404 as an error, so this is asked first. */
export function useThere(folder: string): { there: boolean | null; error: Error | null } {
  const known = seen.value.includes(folder);
  const names = useLive<string[]>(known ? null : "kv/", { every: LOOK_MS, query: queryFor(folder) });
  const listed = names.data.value?.includes(folder) ?? false;
  // A token that may not list the top may still read the folder.
  const mayBeThere = names.status.value === 403 && may("key:read", folder) === true;
  useEffect(() => {
    if (listed) seen.value = [...seen.value, folder];
  }, [listed]);
  return { there: known || mayBeThere || (names.at.value > 0 ? listed : null), error: names.error.value };
}

/** Whether something of Docker is in the store, as far as this tab has seen. */
export const dockerThere = computed(() => prefixInUse.value !== USUAL || foundLocation.value !== null || seen.value.length > 0);

/** For the menu of pages that do not show Docker: looks until it is there. */
export function startLookingForDocker(): void {
  const round = computed(() => (paused.value ? 0 : Math.floor(now.value / MENU_LOOK_MS)));
  const readable = computed(() => [USUAL, SHARED].filter((folder) => may("key:read", folder)));
  effect(() => {
    void round.value;
    if (!leader.value || dockerThere.peek()) return;
    for (const folder of readable.value) {
      call<string[]>("GET", "kv/", { query: queryFor(folder), aside: true }).then(
        ({ data }) => { if (data.includes(folder)) seen.value = [...seen.value, folder]; },
        () => undefined, // refused, or the agent is gone: then the pages say so
      );
    }
  });
}

/**
 * While no engine is registered where the page reads, looks for them elsewhere: at once, after so many ms, and then ever more rarely.
 * Returns whether the first search is still to come.
 */
function useLocating(wanted: boolean, everyMs: number): boolean {
  const [looked, setLooked] = useState(false);
  const chosen = chosenPrefix.value;
  useEffect(() => {
    if (!wanted) return;
    const look = () => locateDocker(chosen).then(
      (found) => {
        // Engines that are down for a while have not moved.
        if (found && (found.hasEngines || !foundLocation.peek())) foundLocation.value = found;
      },
      () => undefined, // refused, or the agent is gone: the page's own reads meet that too, and say so
    ).then(() => setLooked(true));
    void look();
    let round = 0;
    const isPowerOfTwo = (number: number) => Number.isInteger(Math.log2(number));
    const timer = setInterval(() => visible.peek() && !paused.peek() && isPowerOfTwo(++round) && look(), everyMs);
    return () => clearInterval(timer);
  }, [wanted, chosen, token.value]);
  return wanted && !looked;
}

export interface LiveDocker {
  docker: Docker | null;
  error: Error | null;
}

/** `locateEveryMs`: see `useLocating`. */
export function useDocker(locateEveryMs: number): LiveDocker {
  const [prefix, ofEngines] = [prefixInUse.value, enginesFolder.value];
  const known = useThere(USUAL);
  const there = prefix !== USUAL || known.there;
  const query = { recurse: "", "page-size": KEYS_MAX };
  const live = useLive<RawEntry[]>(there ? keyUrl(prefix) : null, { query });
  const isApart = !ofEngines.startsWith(prefix);
  const apart = useLive<RawEntry[]>(isApart ? keyUrl(ofEngines) : null, { query, every: LOOK_MS });
  const [entries, engines] = [live.data.value, apart.data.value];
  const complete = seesAll(keysBelow(prefix)) === true;
  const decoded = useMemo(() => decodeDocker([...(entries ?? []), ...(engines ?? [])], prefix, ofEngines, complete), [entries, engines, prefix, ofEngines, complete]);
  const isRead = there !== null && (!there || live.at.value > 0) && (!isApart || apart.at.value > 0);
  const unread = useLocating(isRead && decoded.engines.length === 0, locateEveryMs);
  // Without any sign of Docker, its keys may be anywhere.
  const of = keysBelow(decoded.empty && !chosenPrefix.value ? "" : ofEngines);
  const hasAllEngines = !unread && seesAll(of) === true;
  const docker = useMemo(() => ({ ...decoded, ofEngines: { of, unread }, hasAllEngines }), [decoded, String(of), unread, hasAllEngines]);
  if (live.next.value) return { docker: null, error: new Error(`${prefix} has more than ${formatNumber(KEYS_MAX)} keys.`) };
  return isRead ? { docker, error: null } : { docker: null, error: live.error.value ?? apart.error.value ?? known.error };
}
