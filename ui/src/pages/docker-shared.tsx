// What Docker engines share by the plugin: hosts and who reaches whom, networks, endpoints.
import type { JSX } from "preact";
import { shortCount } from "../coverage";
import { SHARED_KEYS, type Shared, type SharedEndpoint, type SharedHost, type SharedNetwork } from "../shared-networks";
import { Address, type Column, DataTable, compareText } from "../table";
import { Status } from "../ui";
import { Count, None } from "../waiting";

const HOSTS: Column<SharedHost>[] = [
  { id: "name", title: "Host", main: true, sort: (a, b) => compareText(a.name, b.name), render: ({ name }) => name },
  { id: "address", title: "Address", address: true, render: ({ address }) => <Address text={address} /> },
  { id: "alive", title: "Status", width: "8rem", render: ({ alive }) => (alive === undefined ? <Status level="warn">unknown</Status> : <Status level={alive ? "ok" : "bad"}>{alive ? "alive" : "not there"}</Status>) },
  { id: "reaches", title: "Reaches", width: "minmax(0, 2fr)", render: ({ reaches }) => reaches.join(", ") || <span class="hint">nobody</span> },
];

const NETWORKS: Column<SharedNetwork>[] = [
  { id: "name", title: "Network", main: true, sort: (a, b) => compareText(a.name, b.name), render: ({ name }) => name },
  { id: "subnet", title: "Subnet", address: true, render: ({ subnet, subnet6 }) => <span><Address text={subnet} />{subnet6 && <><br /><Address text={subnet6} /></>}</span> },
  { id: "gateway", title: "Gateway", address: true, render: ({ gateway }) => gateway && <Address text={gateway} /> },
  { id: "vni", title: "VXLAN id", width: "7rem", numeric: true, render: ({ vni }) => String(vni) },
  { id: "endpoints", title: "Endpoints", width: "6.5rem", numeric: true, sort: (a, b) => a.endpoints - b.endpoints, render: ({ endpoints }) => shortCount(SHARED_KEYS, endpoints) },
  { id: "settings", title: "Settings", width: "minmax(0, 2fr)", render: ({ encrypted, internal, mtu }) => <span>{!encrypted && "not\u00a0"}encrypted, {!internal && "not\u00a0"}internal, MTU&nbsp;{mtu || "auto"}</span> },
];

const ENDPOINTS: Column<SharedEndpoint>[] = [
  { id: "address", title: "Address", main: true, address: true, sort: (a, b) => compareText(a.address, b.address), render: ({ address }) => <Address text={address} /> },
  { id: "names", title: "Names", width: "minmax(0, 2fr)", render: ({ names, container }) => names.join(", ") || container.slice(0, 12) },
  { id: "network", title: "Network", sort: (a, b) => compareText(a.network, b.network), render: ({ network }) => network },
  { id: "host", title: "Host", sort: (a, b) => compareText(a.host, b.host), render: ({ host }) => host },
];

export function SharedNetworks({ shared }: { shared: Shared }): JSX.Element {
  const { hosts, networks, endpoints, problems, damaged } = shared;
  return (
    <section aria-label="Networks by the plugin">
      <h2>Networks by the plugin <Count of={SHARED_KEYS} count={networks.length} /></h2>
      {problems.length > 0 && <div class="notice warn"><ul class="plain-list">{problems.map((text) => <li key={text}>{text}</li>)}</ul></div>}
      {networks.length === 0
        ? !damaged && <None title="No network yet" what="networks" of={SHARED_KEYS}><p>Make one on any of the hosts: <code>docker network create -d pyconsul --ipam-driver pyconsul my_net</code></p></None>
        : <DataTable label="Networks by the plugin" columns={NETWORKS} rows={networks} rowKey={({ vni }) => String(vni)} sortParameter="shared" defaultSort="name:asc" />}
      <h3>Hosts</h3>
      <DataTable label="Hosts of the plugin" columns={HOSTS} rows={hosts} rowKey={({ name }) => name} sortParameter="hosts" defaultSort="name:asc" />
      {endpoints.length > 0 && (
        <>
          <h3>Endpoints</h3>
          <DataTable label="Endpoints by the plugin" columns={ENDPOINTS} rows={endpoints} rowKey={({ address, network }) => `${network} ${address}`} sortParameter="shared-endpoints" defaultSort="network:asc" />
        </>
      )}
    </section>
  );
}
