// The Docker hosts and their overlay networks, read from the keys that the engines keep here.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { isOutdated, leader } from "../cluster";
import { NODES, type Scope, counted, keysBelow, shortCount } from "../coverage";
import { type Damage, uncheckedText, useDamages } from "../damages";
import { type Docker, type Endpoint, type Engine, type Network, hostOf, useDocker } from "../docker";
import { chosenPrefix } from "../docker-prefix";
import { useChanged } from "../changed";
import { followDocker } from "../feed";
import { ListTools, NothingFound } from "../facets";
import { matcher } from "../filter";
import { formatDuration, formatNumber, plural, shellWord, shorten } from "../format";
import { type Live, failedUpdates } from "../live";
import { ALIVE, type Member, fatePhrase, useFates, useMembers } from "../members";
import { folderPath, keyPath, paths } from "../paths";
import { may } from "../permissions";
import { type Session, timeLeft, useSessions } from "../sessions";
import { SHARED_KEYS, useSharedNetworks } from "../shared-networks";
import { Address, type Column, DataTable, compareText } from "../table";
import { Badge, Button, Command, CopyButton, Facts, Link, Notice, PageHead, Status } from "../ui";
import { Absent, Count, Loading, Missing, None, Refused, Waiting } from "../waiting";
import { location_ } from "../router";
import { Damages } from "./docker-damages";
import { SharedNetworks } from "./docker-shared";
import { expectedCount } from "./overview";
import { ValueView } from "./kv-value";
import { fromText } from "../bytes";
import { unfold } from "../json";

const LOCATE_MS = 10_000;

interface Context {
  dc: string;
  docker: Docker;
  sessions: Session[];
  readAt: number;
  members: Member[];
  membersUnread: boolean;
  fateOf: (member: Member) => string;
  damages: Live<Damage[]>;
}

export function DockerPage({ dc, network, engine }: { dc: string; network?: string; engine?: string }): JSX.Element {
  const { docker, error } = useDocker(LOCATE_MS);
  const sessions = useSessions();
  const members = useMembers();
  const fateOf = useFates(members.data.value ?? []);
  const damages = useDamages();
  useEffect(() => {
    if (docker) followDocker(docker);
  }, [docker]);
  if (!docker) {
    return (
      <>
        <PageHead title="Docker" />
        <Waiting what="Docker's keys" error={error} />
      </>
    );
  }
  const context: Context = { dc, docker, sessions: sessions.data.value ?? [], readAt: sessions.at.value, members: members.data.value ?? [], membersUnread: members.at.value === 0, fateOf, damages };
  if (network !== undefined) return <NetworkPage {...context} wanted={network} />;
  if (engine !== undefined) return <EnginePage {...context} wanted={engine} />;
  return <DockerOverview {...context} />;
}

const keysOf = ({ prefix }: Docker): Scope => keysBelow(prefix);

function sessionOf(engine: Engine, sessions: Session[]): Session | undefined {
  return sessions.find(({ ID }) => ID === engine.entry.Session);
}

function memberOf(host: string, members: Member[]): Member | undefined {
  return members.find(({ Addr }) => Addr === hostOf(host));
}

function onHost(docker: Docker, host: string): Endpoint[] {
  return docker.endpoints.filter((endpoint) => hostOf(endpoint.host) === host);
}

/** The hosts that are known to have containers, but no registered engine. */
const silentHostsOf = (docker: Docker) => (docker.hasAllEngines ? docker.silentHosts : []);

function DockerOverview(context: Context): JSX.Element {
  const { docker, readAt, members } = context;
  const shared = useSharedNetworks();
  const filter = location_.value.query.get("filter") ?? "";
  const match = matcher(filter, ["network", "host", "address"]);
  const endpoints = docker.endpoints.filter((each) =>
    match({ text: [each.name, each.address, each.mac, each.network, each.host, each.id, ...each.aliases].join(" "), fields: { network: [each.network], host: [each.host], address: [each.address, each.address.split("/")[0]] } }),
  );
  const newEngines = useChanged(docker.engines, ({ address }) => address, ({ entry }) => entry.Session || "none");
  const newNetworks = useChanged(docker.networks, ({ id }) => id, ({ raw, endpoints: own }) => `${raw} ${own.length}`);
  const newEndpoints = useChanged(docker.endpoints, ({ key }) => key, ({ name, address, host }) => `${name} ${address} ${host}`);
  if (docker.empty) {
    return (
      <>
        <PageHead title="Docker" count={shared ? counted(SHARED_KEYS, shared.hosts.length, "host") : undefined} />
        {docker.hasKeys && <Damages live={context.damages} />}
        {shared ? <SharedNetworks shared={shared} /> : <NoDocker docker={docker} members={members} unread={shared === undefined} />}
      </>
    );
  }
  const problems = problemsOf(context);
  return (
    <>
      <PageHead title="Docker" count={counted(docker.ofEngines.of, docker.engines.length, "engine")} />
      <Damages live={context.damages} />
      {problems.length > 0 && (
        <section class="notice warn" aria-label="What is wrong">
          <div>
            <strong>{plural(problems.length, "thing")} to look at</strong>
            <ul class="plain-list" id="docker-problems">{problems.map((text) => <li key={text}>{text}</li>)}</ul>
          </div>
        </section>
      )}
      <h2>Engines</h2>
      {docker.engines.length === 0
        ? <None title="No engine is registered at the moment" what="engines" {...docker.ofEngines}><p>The networks below were made by engines that are gone.</p></None>
        : <DataTable label="Engines" columns={engineColumns(context)} rows={docker.engines} rowKey={({ address }) => address} sortParameter="engines" defaultSort="address:asc" changed={newEngines} />}
      <h2>Networks <Count of={keysOf(docker)} count={docker.networks.length} /></h2>
      {docker.networks.length === 0
        ? <None title="No overlay network yet" what="networks" of={keysOf(docker)}><p>Make one on any engine: <code>docker network create -d overlay my_net</code></p></None>
        : <DataTable label="Networks" columns={networkColumns(context)} rows={docker.networks} rowKey={({ id }) => id} sortParameter="networks" defaultSort="name:asc" changed={newNetworks} />}
      <h2>Endpoints <Count of={keysOf(docker)} count={docker.endpoints.length} /></h2>
      {docker.endpoints.length === 0 ? (
        <None title="No container is connected to an overlay network" what="endpoints" of={keysOf(docker)}><p>Connect one: <code>docker run --network my_net …</code></p></None>
      ) : (
        <>
          <ListTools label="Filter endpoints" shown={endpoints.length} total={docker.endpoints.length} />
          {endpoints.length === 0 ? <NothingFound what="endpoints" of={keysOf(docker)} /> : <DataTable label="Endpoints" columns={endpointColumns(context, true)} rows={endpoints} rowKey={({ key }) => key} defaultSort="name:asc" changed={newEndpoints} />}
        </>
      )}
      {shared && <SharedNetworks shared={shared} />}
      <p class="hint">Read from <Link to={folderPath(context.dc, docker.prefix)}>{docker.prefix}</Link>; time left of sessions as of {readAt ? "a moment ago" : "–"}.</p>
    </>
  );
}

function problemsOf({ docker, sessions, readAt, members, fateOf }: Context): string[] {
  const problems: string[] = [];
  const expected = expectedCount(docker);
  if (docker.hasAllEngines && docker.engines.length + docker.silentHosts.length < expected) problems.push(`${docker.engines.length} of ${plural(expected, "engine")} registered`);
  for (const host of silentHostsOf(docker)) {
    const member = memberOf(host, members);
    const name = member ? `${member.Name} (${host})` : host;
    const why = member && member.Status !== ALIVE && fateOf(member) ? `, for its agent ${fatePhrase(fateOf(member))}` : "";
    problems.push(`The engine on ${name} is not registered${why}. ${plural(onHost(docker, host).length, "container")} there may still run`);
  }
  for (const engine of docker.engines) {
    for (const problem of engine.problems) problems.push(`Engine ${engine.address}: ${problem}`);
    const session = sessionOf(engine, sessions);
    const left = session && timeLeft(session, readAt);
    if (session && left?.late) problems.push(`Engine ${engine.address} stopped renewing its session: ${left.text}, then its registration goes`);
  }
  for (const network of docker.networks) for (const problem of network.problems) problems.push(`Network ${network.name}: ${problem}`);
  for (const endpoint of docker.endpoints) for (const problem of endpoint.problems) problems.push(`Endpoint ${endpoint.name} (${endpoint.address || endpoint.id.slice(0, 12)}): ${problem}`);
  return problems;
}

function Problems({ problems }: { problems: string[] }): JSX.Element | null {
  return problems.length > 0 ? <Status level="warn">{problems.join("; ")}</Status> : null;
}

function engineColumns({ dc, docker, sessions, readAt, members, membersUnread }: Context): Column<Engine>[] {
  return [
    {
      id: "address", title: "Engine", main: true, width: "minmax(0, 2fr)", address: true, sort: (a, b) => compareText(a.address, b.address),
      render: ({ address }) => <Link class="row-link" data-row to={paths.engine(dc, address)}><Address text={address} /></Link>,
    },
    {
      id: "node", title: "Node",
      render: ({ host }) => {
        const member = memberOf(host, members);
        return member ? <Link to={paths.node(dc, member.Name)}>{member.Name}</Link> : <Absent text="no member" of={NODES} unread={membersUnread} />;
      },
    },
    {
      id: "session", title: "Registration", width: "minmax(0, 2fr)",
      render: (engine) => {
        const session = sessionOf(engine, sessions);
        if (!engine.entry.Session) return <Status level="warn">without a session</Status>;
        if (!session) return <span class="hint">session {shorten(engine.entry.Session, 8)}</span>;
        const left = timeLeft(session, readAt);
        return <Link to={`${paths.sessions(dc)}?filter=${session.ID}`}><Status level={left.late ? "warn" : "ok"}>{left.late ? `not renewed, ${left.text}` : left.text}</Status></Link>;
      },
    },
    {
      id: "endpoints", title: "Endpoints", width: "6.5rem", numeric: true,
      sort: (a, b) => onHost(docker, a.host).length - onHost(docker, b.host).length,
      render: ({ host }) => shortCount(keysOf(docker), onHost(docker, host).length),
    },
    {
      id: "raw", title: "", width: "5rem",
      render: ({ entry, address }) => <span class="row-actions"><CopyButton text={address} what={`the address ${address}`} /><Link class="button small" to={keyPath(dc, entry.Key)} aria-label={`Key of ${address}`}>Key</Link></span>,
    },
  ];
}

function networkColumns({ dc, docker, damages }: Context): Column<Network>[] {
  return [
    {
      id: "name", title: "Network", main: true, width: "minmax(0, 2fr)", sort: (a, b) => compareText(a.name, b.name),
      render: (network) => (
        <span class="stack">
          <Link class="row-link" data-row to={paths.network(dc, network.id)}>{network.name}</Link>
          <Problems problems={[...(damages.data.value ?? []).filter(({ Network: id }) => id === network.id).map(() => "damaged, see above"), ...network.problems]} />
          {uncheckedText(damages) && <span class="hint">{uncheckedText(damages)}</span>}
        </span>
      ),
    },
    { id: "subnet", title: "Subnet", width: "minmax(0, 1.3fr)", address: true, render: ({ subnets }) => <Lines lines={subnets.map(({ subnet }) => subnet)} none={<Absent text="none stored" of={keysOf(docker)} />} /> },
    { id: "gateway", title: "Gateway", width: "minmax(0, 1.3fr)", address: true, wideOnly: true, render: ({ subnets }) => <Lines lines={subnets.map(({ gateway }) => gateway)} none="–" /> },
    { id: "vni", title: "VXLAN id", width: "5.5rem", numeric: true, render: ({ subnets }) => <Lines lines={subnets.map(({ vni }) => (vni ? String(vni) : docker.complete ? "not yet" : "–"))} none="–" /> },
    {
      id: "endpoints", title: "Endpoints", width: "6.5rem", numeric: true, sort: (a, b) => a.endpoints.length - b.endpoints.length,
      render: ({ endpoints }) => shortCount(keysOf(docker), endpoints.length),
    },
    { id: "used", title: "Addresses", width: "7rem", numeric: true, wideOnly: true, render: (network) => used(docker, network) },
    { id: "marks", title: "Marks", width: "7rem", render: ({ internal, encrypted, driver }) => (internal || encrypted || (driver !== "overlay" && driver)) && <span class="marks">{driver !== "overlay" && driver && <Badge>{driver}</Badge>}{internal && <Badge>internal</Badge>}{encrypted && <Badge>encrypted</Badge>}</span> },
  ];
}

function used(docker: Docker, network: Network): string {
  const pools = docker.pools.filter(({ subnet }) => network.subnets.some((own) => own.subnet === subnet));
  return pools.map((pool) => `${formatNumber(pool.used)} of ${formatNumber(pool.total)}`).join(", ");
}

function Lines({ lines, none }: { lines: string[]; none: ComponentChildren }): JSX.Element {
  if (lines.length === 0) return <span class="hint">{none}</span>;
  return <span>{lines.map((line) => <span class="line" key={line}><Address text={line} /></span>)}</span>;
}

function endpointColumns({ dc, docker, members }: Context, withNetwork: boolean): Column<Endpoint>[] {
  const columns: Column<Endpoint>[] = [
    {
      id: "name", title: "Endpoint", main: true, width: "minmax(0, 2fr)", sort: (a, b) => compareText(a.name, b.name),
      render: (endpoint) => (
        <span class="stack">
          <Link class="row-link" data-row to={keyPath(dc, endpoint.key)} title={endpoint.id}>{endpoint.name}</Link>
          {endpoint.aliases.length > 0 && <span class="hint ellipsis">{endpoint.aliases.join(", ")}</span>}
          {silentHostsOf(docker).includes(hostOf(endpoint.host)) && <span class="hint">its engine is not registered</span>}
          <Problems problems={endpoint.problems} />
        </span>
      ),
    },
    { id: "address", title: "Address", width: "minmax(0, 1.3fr)", address: true, sort: (a, b) => compareText(a.address, b.address), render: ({ address }) => address ? <Address text={address} /> : <span class="hint">none</span> },
    { id: "mac", title: "MAC", width: "10rem", wideOnly: true, render: ({ mac }) => mac && <Address text={mac} /> },
  ];
  if (withNetwork) {
    columns.push({ id: "network", title: "Network", sort: (a, b) => compareText(a.network, b.network), render: (endpoint) => <Link to={paths.network(dc, endpoint.networkId)}>{endpoint.network}</Link> });
  }
  columns.push(
    {
      id: "host", title: "On host", address: true, sort: (a, b) => compareText(a.host, b.host),
      render: ({ host }) => {
        const member = memberOf(host, members);
        return <span>{member ? `${member.Name} ` : ""}<span class={member ? "hint" : ""}><Address text={host} /></span></span>;
      },
    },
    { id: "ports", title: "Ports", width: "6rem", wideOnly: true, render: ({ ports }) => ports.join(", ") },
  );
  return columns;
}

function NetworkPage({ wanted, ...context }: Context & { wanted: string }): JSX.Element {
  const { dc, docker } = context;
  const [json, setJson] = useState(false);
  const network = docker.networks.find(({ id, name }) => id === wanted || name === wanted || (wanted.length >= 6 && id.startsWith(wanted)));
  const above = <DockerCrumbs dc={dc}>{network?.name ?? wanted}</DockerCrumbs>;
  if (!network) {
    const strays = docker.strays.filter(({ networkId }) => networkId === wanted);
    return (
      <>
        <PageHead title={shorten(wanted)} above={above} />
        <Damages live={context.damages} network={wanted} />
        <Missing what="network in the store" of={keysOf(docker)} />
        {strays.length > 0 && <DataTable label="Endpoints left behind" columns={endpointColumns(context, false)} rows={strays} rowKey={({ key }) => key} />}
      </>
    );
  }
  const hosts = [...new Set(network.endpoints.map(({ host }) => host))].sort();
  const isCurrent = !isOutdated.value && failedUpdates.value.size === 0;
  return (
    <>
      <PageHead title={network.name} above={above}>
        <Link class="button plain" to={keyPath(dc, network.key)}>Raw key</Link>
        <Button pressed={json} onClick={() => setJson(!json)}>Show JSON</Button>
      </PageHead>
      <Damages live={context.damages} network={network.id} />
      {network.problems.length > 0 && <Notice level="warn" title={network.problems.join("; ")} />}
      <Facts
        facts={[
          ["ID", <><code class="break">{network.id}</code> <CopyButton text={network.id} what="the network's id" /></>],
          ["Driver", network.driver || "–"],
          ...network.subnets.map((subnet): [string, ComponentChildren] => [`Subnet ${subnet.subnet}`, `gateway ${subnet.gateway || "–"}, VXLAN id ${subnet.vni || (docker.complete ? "given with the first container" : "unknown")}`]),
          ["Addresses used", used(docker, network) || "–"],
          ["Created", network.created ? new Date(network.created).toLocaleString("en-GB") : "–"],
          ["Internal", network.internal ? "yes" : "no"],
          ["Encrypted", network.encrypted ? "yes" : docker.complete || network.subnets.some(({ vni }) => vni) ? "no" : "unknown"],
        ]}
      />
      {json && <ValueView bytes={fromText(pretty(network.raw))} view="JSON" />}
      <h2>Endpoints <Count of={keysOf(docker)} count={network.endpoints.length} /></h2>
      {network.endpoints.length === 0 && <None title="No container is connected" what="endpoints" of={keysOf(docker)} />}
      {hosts.map((host) => {
        const own = network.endpoints.filter((endpoint) => endpoint.host === host);
        const member = memberOf(host, context.members);
        return (
          <section key={host}>
            <h3>{member ? `${member.Name}, ` : ""}{host || "unknown host"} <Count of={keysOf(docker)} count={own.length} /></h3>
            <DataTable label={`Endpoints on ${host}`} columns={endpointColumns(context, false)} rows={own} rowKey={({ key }) => key} />
          </section>
        );
      })}
      {isCurrent && docker.engines.length > 0 && <Silent network={network} hosts={silentHostsOf(docker)} />}
    </>
  );
}

/** Docker's own way to take containers of a lost host off a network. It cuts off running ones too, so `hosts` must be known for sure. */
function Silent({ network, hosts }: { network: Network; hosts: string[] }): JSX.Element | null {
  const endpoints = network.endpoints.filter(({ host }) => hosts.includes(hostOf(host)));
  if (endpoints.length === 0) return null;
  return (
    <section class="panel">
      <h2>Containers whose engine is not registered</h2>
      <p>They may still run: an engine is not registered either while its host, or the agent there, is down. When it starts again it tidies up by itself. Only if the host never comes back, take them off the network, on any other host:</p>
      <ul class="plain-list">
        {endpoints.map(({ key, name }) => {
          const command = `docker network disconnect --force ${shellWord(network.name)} ${shellWord(name)}`;
          return <li key={key}><code class="break">{command}</code> <CopyButton text={command} what="the command" /></li>;
        })}
      </ul>
    </section>
  );
}

function pretty(raw: string): string {
  try {
    return JSON.stringify(unfold(JSON.parse(raw)));
  } catch {
    return raw;
  }
}

function EnginePage({ wanted, ...context }: Context & { wanted: string }): JSX.Element {
  const { dc, docker, sessions, readAt, members, membersUnread } = context;
  const engine = docker.engines.find(({ address }) => address === wanted);
  const host = hostOf(wanted);
  const own = onHost(docker, host);
  const session = engine && sessionOf(engine, sessions);
  const left = session && timeLeft(session, readAt);
  const member = memberOf(host, members);
  return (
    <>
      <PageHead title={wanted} above={<DockerCrumbs dc={dc}>{wanted}</DockerCrumbs>}>
        {engine && <Link class="button plain" to={keyPath(dc, engine.entry.Key)}>Raw key</Link>}
      </PageHead>
      {!engine && !docker.hasAllEngines && <Missing what="engine" {...docker.ofEngines} />}
      {!engine && docker.hasAllEngines && <Notice level="warn" title="This engine is not registered (any more)."><p>Its key vanishes when the engine stops renewing its session: it was stopped, it crashed, or it cannot reach this cluster.</p></Notice>}
      <Facts
        facts={[
          ["Node", member ? <Link to={paths.node(dc, member.Name)}>{member.Name}</Link> : <Absent text="no member has this address" of={NODES} unread={membersUnread} />],
          ["Registration", left ? <Status level={left.late ? "warn" : "ok"}>{left.late ? `not renewed in time, ${left.text}` : left.text}</Status> : !engine ? <Absent text="none" {...docker.ofEngines} /> : engine.entry.Session ? `session ${engine.entry.Session}` : "without a session"],
          ...(session ? [["Session", <Link to={`${paths.sessions(dc)}?filter=${session.ID}`}>{session.ID}</Link>] as [string, ComponentChildren], ["TTL", formatDuration(session.TTL)] as [string, ComponentChildren]] : []),
          ...(engine ? [["Registered since index", engine.entry.CreateIndex] as [string, ComponentChildren]] : []),
        ]}
      />
      <h2>Endpoints <Count of={keysOf(docker)} count={own.length} /></h2>
      {own.length === 0 ? <None title="No container of this engine is connected to an overlay network" what="endpoints of this engine" of={keysOf(docker)} /> : <DataTable label="Endpoints" columns={endpointColumns(context, true)} rows={own} rowKey={({ key }) => key} defaultSort="name:asc" />}
    </>
  );
}

function DockerCrumbs({ dc, children }: { dc: string; children: ComponentChildren }): JSX.Element {
  return (
    <nav class="crumbs" aria-label="Path">
      <ol>
        <li><Link to={paths.docker(dc)}>Docker</Link></li>
        <li><span>{children}</span></li>
      </ol>
    </nav>
  );
}

function NoDocker({ docker: { prefix, ofEngines }, members, unread }: { docker: Docker; members: Member[]; unread: boolean }): JSX.Element {
  const claim = { ...ofEngines, unread: unread || ofEngines.unread };
  const mayRead = may("key:read", prefix);
  if (!mayRead) return mayRead === false ? <Refused what="Docker's keys" text={`This needs the permission key:read on ${prefix}`} /> : <Loading what="Docker's keys" />;
  if (chosenPrefix.value) {
    return (
      <>
        <None title={`No Docker engine has registered below ${prefix}`} what={`Docker engines below ${prefix}`} {...claim} />
        <p>This folder is set under <Link to={paths.settings()}>Settings</Link>. It must end with <code>docker/</code>. Clear the setting to have the folder looked for.</p>
      </>
    );
  }
  const [address] = [...members.map(({ Addr }) => Addr), window.location.hostname];
  const options = `dockerd --cluster-store=consul://127.0.0.1:${window.location.port || "8500"} --cluster-advertise=eth0:2375`;
  return (
    <None title="No Docker engine has registered here yet" what="Docker engines" {...claim}>
      <p>This page fills by itself when an engine is started with these options (Docker 20.10 and older; the interface is the one that the hosts reach each other by):</p>
      <p><Command text={options} /></p>
      <p>If no agent listens at 127.0.0.1 on the engine's host, use an agent's address instead, such as {address}.</p>
      <p>Engines of any age share networks by a plugin, which each host gets with <code>pyconsul docker-network install</code>.</p>
      <p class="hint">Engines that were started with a path behind the address are found too. {leader.value === "" && "The cluster has no leader at the moment, so engines cannot register."}</p>
    </None>
  );
}
