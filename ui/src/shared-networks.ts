// Networks that Docker engines share by pyconsul's plugin, as it stores them (docs/design/docker.md).
import { asText, fromBase64 } from "./bytes";
import { SHARED, useThere } from "./docker";
import { joinWords, shellWord } from "./format";
import { type RawEntry, keyUrl } from "./kv";
import { useLive } from "./live";

const POLL_MS = 3000;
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
  /** It has a session, or a host with one reaches it. */
  alive: boolean;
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
}

interface Stored {
  networks?: (Pick<SharedNetwork, "vni" | "subnet" | "subnet6" | "gateway"> & { name?: string; internal?: boolean; options?: Record<string, string> })[];
  by_address?: Record<string, { host: string; container?: string; names?: string[] }>;
  address?: string;
  reaches?: string[];
  broken_paths?: { address: string }[];
}

/** null while there are none. */
export function useSharedNetworks(): Shared | null {
  const { there } = useThere(SHARED);
  const live = useLive<RawEntry[]>(there ? keyUrl(SHARED) : null, { every: POLL_MS, query: { recurse: "" } });
  return live.data.value ? decodeShared(live.data.value) : null;
}

function decodeShared(entries: RawEntry[]): Shared {
  const problems: string[] = [];
  const values = new Map(entries.map(({ Key, Value }): [string, Stored] => {
    try {
      return [Key, JSON.parse(asText(fromBase64(Value)) ?? "") as Stored];
    } catch {
      problems.push(`The key ${Key} holds something else than it should`);
      return [Key, {}];
    }
  }));
  const endpoints: SharedEndpoint[] = [];
  const networks = (values.get(`${SHARED}networks`)?.networks ?? []).map((network): SharedNetwork => {
    const own = Object.entries(values.get(`${SHARED}endpoints/${network.vni}`)?.by_address ?? {});
    const name = network.name || `network ${network.vni}`;
    endpoints.push(...own.map(([address, { host, container = "", names = [] }]) => ({ address, network: name, host, container, names })));
    const containers = own.filter(([address]) => !address.includes(":")).length; // some have an IPv6 address, too
    const { encrypted = "false", [MTU_OPTION]: mtu = "0" } = network.options ?? {}; // `-o encrypted` has an empty value
    return { ...network, name, internal: network.internal ?? false, encrypted: encrypted.toLowerCase() !== "false", mtu: Number(mtu), endpoints: containers };
  });
  const records = entries
    .filter(({ Key }) => Key.startsWith(`${SHARED}hosts/`))
    .map(({ Key, Session }) => {
      const { address = "", reaches = [], broken_paths: broken = [] } = values.get(Key) ?? {};
      return { name: Key.slice(`${SHARED}hosts/`.length), address, hasSession: Boolean(Session), reaches, brokenPaths: broken.map((path) => path.address) };
    });
  const registered = records.filter(({ hasSession }) => hasSession);
  const isReached = (name: string, address: string): boolean => registered.some(({ reaches }) => reaches.includes(name)) && !registered.some((other) => other.address === address);
  const hosts = records.map((host): SharedHost => ({ ...host, alive: host.hasSession || isReached(host.name, host.address) }));
  return { networks, endpoints, hosts, problems: [...problems, ...problemsBetween(hosts)] };
}

function problemsBetween(hosts: SharedHost[]): string[] {
  return hosts.flatMap(({ name, alive, hasSession, reaches, brokenPaths }) => {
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
