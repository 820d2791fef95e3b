// Networks that Docker engines share by pyconsul's plugin, as it stores them (docs/design/docker.md).
import { asText, fromBase64 } from "./bytes";
import { keysBelow, seesAll } from "./coverage";
import { SHARED, useThere } from "./docker";
import { joinWords, shellWord } from "./format";
import { type RawEntry, keyUrl } from "./kv";
import { useLive } from "./live";

const POLL_MS = 3000;
const HOSTS = `${SHARED}hosts/`;
const MTU_OPTION = "com.docker.network.driver.mtu";

export interface SharedNetwork {
  vni: number;
  /** "" until its engine has told it. */
  name: string;
  subnet: string;
  subnet6?: string;
  gateway: string;
  internal: boolean;
  encrypted: boolean;
  /** The value of the MTU option; 0 leaves the MTU to each host's interface. */
  mtu: number;
  endpoints: number;
}

export interface SharedEndpoint {
  address: string;
  network: string;
  host: string;
  container: string;
  names: string[];
}

export interface SharedHost {
  name: string;
  address: string;
  /** It has a session, or a host with one reaches it. undefined if such a host's record may be hidden or damaged. */
  alive: boolean | undefined;
  hasSession: boolean;
  reaches: string[];
  /** The addresses that answer its pings, but not its large or encrypted probes. */
  brokenPaths: string[];
}

export interface Shared {
  networks: SharedNetwork[];
  endpoints: SharedEndpoint[];
  hosts: SharedHost[];
  problems: string[];
  /** Some keys hold something else than they should, and were skipped. */
  damaged: boolean;
}

export const SHARED_KEYS = keysBelow(SHARED);

/** null while there are none, and undefined until that is known. */
export function useSharedNetworks(): Shared | null | undefined {
  const { there, error } = useThere(SHARED);
  const live = useLive<RawEntry[]>(there ? keyUrl(SHARED) : null, { every: POLL_MS, query: { recurse: "" } });
  if (live.data.value) return decodeShared(live.data.value, seesAll(SHARED_KEYS) === true);
  return there === false || live.at.value > 0 || error || live.error.value ? null : undefined;
}

type Fields = Record<string, unknown>;
const OBJECT: Fields = {};
const LIST: unknown[] = [];

/** Returns a stored value, or `fallback` if there is none. Throws if it has another type than `fallback`. */
function typed<T>(value: unknown, fallback: T): T {
  const given = value ?? fallback;
  if (typeof given !== typeof fallback || Array.isArray(given) !== Array.isArray(fallback)) throw new TypeError();
  return given as T;
}

const text = (value: unknown): string => typed(value, "");

function networkOf(value: unknown): Omit<SharedNetwork, "endpoints"> {
  const { vni, name, subnet, subnet6, gateway, internal, options } = typed(value, OBJECT);
  const { encrypted, [MTU_OPTION]: mtu } = typed(options, OBJECT);
  return {
    vni: typed(vni, 0), name: text(name) || `network ${vni}`, subnet: text(subnet), subnet6: text(subnet6), gateway: text(gateway), internal: typed(internal, false),
    encrypted: typed(encrypted, "false").toLowerCase() !== "false", // `-o encrypted` has an empty value
    mtu: Number(mtu ?? 0),
  };
}

function endpointsOf({ by_address }: Fields, network: string): SharedEndpoint[] {
  return Object.entries(typed(by_address, OBJECT)).map(([address, value]) => {
    const { host, container, names } = typed(value, OBJECT);
    return { address, network, host: text(host), container: text(container), names: typed(names, LIST).map(text) };
  });
}

function hostOf({ address, reaches, broken_paths }: Fields): Pick<SharedHost, "address" | "reaches" | "brokenPaths"> {
  return { address: text(address), reaches: typed(reaches, LIST).map(text), brokenPaths: typed(broken_paths, LIST).map((path) => text(typed(path, OBJECT).address)) };
}

function decodeShared(entries: RawEntry[], complete: boolean): Shared {
  const byKey = new Map(entries.map((entry) => [entry.Key, entry]));
  const skipped: string[] = [];
  const read = <T>(key: string, decode: (fields: Fields) => T): T | undefined => {
    const entry = byKey.get(key);
    try {
      return entry && decode(typed(JSON.parse(asText(fromBase64(entry.Value)) ?? "") ?? "", OBJECT));
    } catch {
      skipped.push(`The key ${key} holds something else than it should`);
      return undefined;
    }
  };
  const endpoints: SharedEndpoint[] = [];
  const networks = (read(`${SHARED}networks`, (fields) => typed(fields.networks, LIST).map(networkOf)) ?? []).map((network) => {
    const own = read(`${SHARED}endpoints/${network.vni}`, (fields) => endpointsOf(fields, network.name)) ?? [];
    endpoints.push(...own);
    return { ...network, endpoints: own.filter(({ address }) => !address.includes(":")).length }; // some containers have an IPv6 address, too
  });
  const records = entries.filter(({ Key }) => Key.startsWith(HOSTS)).flatMap(({ Key, Session }) => {
    const host = read(Key, hostOf);
    return host ? { ...host, name: Key.slice(HOSTS.length), hasSession: Boolean(Session) } : [];
  });
  const registered = records.filter(({ hasSession }) => hasSession);
  const isReached = (name: string, address: string): boolean => registered.some(({ reaches }) => reaches.includes(name)) && !registered.some((other) => other.address === address);
  const damaged = skipped.length > 0;
  const otherwise = complete && !damaged ? false : undefined;
  const hosts = records.map((host): SharedHost => ({ ...host, alive: host.hasSession || isReached(host.name, host.address) || otherwise }));
  return { networks, endpoints, hosts, problems: [...skipped, ...problemsBetween(hosts)], damaged };
}

function problemsBetween(hosts: SharedHost[]): string[] {
  return hosts.flatMap(({ name, alive, hasSession, reaches, brokenPaths }) => {
    if (alive === undefined) return [`The plugin on ${name} has no contact with the servers. Whether its containers still run is not known`];
    if (!alive) return [`${name} is not there. Its containers are not found by name, and their addresses stay in use. If it never comes back: pyconsul docker-network forget ${shellWord(name)}`];
    if (!hasSession) return [`The plugin on ${name} has no contact with the servers. Its containers run on and keep their names, but no other can start in a shared network. Start the agent on ${name}`];
    const others = hosts.filter((other) => other.name !== name && other.hasSession);
    const silent = others.filter((other) => !reaches.includes(other.name)).map((other) => other.name);
    const lossy = others.filter((other) => brokenPaths.includes(other.address)).map((other) => other.name);
    return [
      ...(silent.length > 0 ? [`Packets do not get from ${name} to ${joinWords(silent)} and back. UDP port 4789 must be open between the hosts`] : []),
      ...(lossy.length > 0 ? [`Large or encrypted packets do not get from ${name} to ${joinWords(lossy)} and back. For the remedy: pyconsul docker-network status`] : []),
    ];
  });
}
