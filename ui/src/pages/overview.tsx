// Is anything wrong, and where? One sentence, then the affected services and the failing checks, then the servers.
import type { JSX } from "preact";
import { useEffect, useMemo } from "preact/hooks";
import { HttpError, errorText } from "../api";
import { useCatalog } from "../catalog";
import { datacenters, isOutdated, leader, leaderlessSince, noLeader, now } from "../cluster";
import { NODES, SERVICES, SESSIONS, type Scope, counted, keysBelow, seesAll, thatYouMaySee } from "../coverage";
import { type Damage, uncheckedText, useDamages } from "../damages";
import { type Docker, useDocker } from "../docker";
import { followDocker, followMembers } from "../feed";
import { formatNumber, formatSpan, formatWhen, joinWords, parseDuration, plural } from "../format";
import { type Catalog, type Tally, healthOfService, isProxy, tally } from "../health";
import { Icon } from "../icons";
import type { Live } from "../live";
import { ALIVE, type LastBackup, type Member, type RaftServer, type ServerHealth, isServer, quorumOf, serversOf, statusWord, useFates, useHealth, useMembers, useRemovedServers, useSelf, useServers, useServersEverywhere, versionOf, withHiddenServers } from "../members";
import { createPath, folderPath, paths } from "../paths";
import { may } from "../permissions";
import { useSessionList } from "../sessions";
import { SHARED_KEYS, type Shared, useSharedNetworks } from "../shared-networks";
import { checklist, expectedEngines } from "../settings";
import { type Summary, useSummary, withLostInstances } from "../status-history";
import { compareText } from "../table";
import { Badge, Button, type Level, Link, Notice, PageHead, Status, StatusOf } from "../ui";
import { Absent, Waiting } from "../waiting";
import { LostServers, exceptions } from "./catalog-parts";
import { FeedList } from "./feed-list";
import { CapacityWarnings } from "./overview-capacity";
import { Causes } from "./overview-causes";
import { Effects, effectSentences } from "./overview-effects";
import { LastVerification, VerdictFacts, differences, useVerification } from "./overview-verification";

const SNAPSHOT_SERVICE = "consul-snapshot";
const LOCATE_DOCKER_MS = 60_000;

interface Verdict {
  level: Level;
  word: string;
  text: string;
  /** A server for oneself, where a first key is the next step. */
  alone?: boolean;
}

interface Facts {
  servers: RaftServer[];
  members: Member[];
  counts?: Counts;
  summary?: Summary;
  /** Why not all checks are known; "" if they are. */
  unknown: string;
  docker: Docker | null;
  expected: number;
  /** How many damages Docker's networks have. */
  damaged: number;
  /** The servers that autopilot calls unhealthy. */
  sick: ServerHealth[];
  /** Sentences about dead servers that are no longer among `servers`. */
  removed: string[];
  /** It was started with -dev. */
  dev: boolean;
}

const LOOPBACK = /^(127\.|\[::1\])/;

/** Of a cluster that the web UI reaches and that has a leader: else a banner says what is wrong. */
function verdict(facts: Facts): Verdict | null {
  if (isOutdated.value) return null;
  const { servers, members, counts, summary, docker, expected, damaged, unknown } = facts;
  // A server that the token may not see is not lost.
  const seen = seesAll(NODES) || (may("operator:read") && servers.every(({ Node }) => members.some(({ Name }) => Name === Node)));
  const state = seen ? stateOf(facts) : null;
  const [outages, degraded, flapping] = summary ? effectSentences(summary) : [];
  // Older servers have no summary, and a new failure is in the catalog first: then failing services are only counted.
  const rest = counts && (outages || degraded ? { ...counts, services: tally([]) } : counts);
  const critical = rest && failing(rest, "critical");
  const isDown = summary?.Services.some(({ Passing, Critical }) => !Passing && Critical);
  const troubles = [outages, degraded, flapping, critical, rest && failing(rest, "warning")];
  const engines = docker?.engines.length ?? 0;
  if (docker?.hasAllEngines && !docker.empty && engines < expected) troubles.push(`${engines} of ${plural(expected, "Docker engine")} registered.`);
  if (damaged > 0) troubles.push(`Docker's networks have ${plural(damaged, "damage")}.`);
  const sentences = (...parts: (string | false | null | undefined)[]) => parts.filter(Boolean).join(" ");
  if (state?.level === "bad") return { ...state, text: sentences(state.text, ...troubles, unknown) };
  const more = state && state.level !== "ok" && !state.alone && `${state.word}. ${state.text}`;
  if (troubles.some(Boolean)) return { level: critical || isDown ? "bad" : "warn", word: "Attention", text: sentences(...troubles, more, unknown) };
  if (state && !unknown) return state;
  return { level: state?.level === "warn" ? "warn" : "none", word: "Partial view", text: sentences(unknown, more) };
}

/** Servers whose state differs come before all else. `rest`: the verdict without them. */
function withDifferences(text: string, rest: Verdict | null): Verdict | null {
  if (!text) return rest;
  return { level: "bad", word: "The servers disagree", text: rest?.level === "bad" ? `${text} ${rest.text}` : text };
}

/** As "2 services and 1 node are critical."; "" if none is. */
function failing({ services, nodes }: Counts, state: "critical" | "warning"): string {
  const subjects = [services[state] > 0 && plural(services[state], "service"), nodes[state] > 0 && plural(nodes[state], "node")].filter(Boolean);
  const [one, many] = state === "critical" ? ["is critical", "are critical"] : ["has a warning", "have warnings"];
  return subjects.length === 0 ? "" : `${subjects.join(" and ")} ${services[state] + nodes[state] === 1 ? one : many}.`;
}

type Counts = Record<"services" | "instances" | "nodes", Tally>;

/** Proxies count with their services, as in the list of services. */
function countsOf(catalog: Catalog): Counts {
  const services = [...catalog.services.values()].filter((service) => !isProxy(service));
  return {
    services: tally(services.map(healthOfService)),
    instances: tally(services.flatMap(({ instances }) => instances)),
    nodes: tally(catalog.nodes),
  };
}

function problemOf({ Problems }: ServerHealth): string | undefined {
  return Problems && `sick since ${formatWhen(Problems[0].Since)}: ${Problems[0].Reason}`;
}

/** How the servers are. The first that holds. */
function stateOf({ servers, members, sick, removed, dev }: Facts): Verdict {
  const { voters, down, needed } = quorumOf(servers, members);
  const ailing = sick.filter(({ ID }) => voters.some((each) => each.ID === ID && !down.includes(each)));
  const spare = voters.length - down.length - ailing.length - needed;
  const leading = servers.find(({ Leader }) => Leader)?.Node;
  const losses = spare === 0 ? "it survives no further loss" : `it survives ${spare} more ${spare === 1 ? "loss" : "losses"}`;
  const faults = ailing.map((each) => `${each.Name} is alive, but ${problemOf(each) ?? "lags behind or does not answer the leader in time"}.`);
  faults.unshift(...removed);
  if (down.length > 0) faults.unshift(`${joinWords(down.map(({ Node }) => Node))} ${down.length === 1 ? "is" : "are"} not alive.`);
  const works = leading && spare >= 0 ? ` The cluster works, ${losses}.` : "";
  if (down.length > 0 || (leading && faults.length > 0)) return { level: "bad", word: "Degraded", text: faults.join(" ") + works };
  if (!leading) return { level: "none", word: "Election", text: "The servers choose a leader." };
  if (voters.length === 1 && dev) return { alone: true, level: "none", word: "A server for trying things out", text: "Its data is gone when it stops." };
  if (voters.length === 1 && LOOPBACK.test(voters[0].Address))
    return { alone: true, level: "none", word: "A server for this machine", text: "Servers on other machines cannot join it. Its data stays when it stops." };
  if (voters.length < 3)
    return {
      level: "warn", word: "Single point of failure",
      text: `${voters.length === 1 ? `The only server, ${leading}, works` : "Two servers work"}, but the cluster survives no loss. Three servers survive one.`,
    };
  return {
    level: "ok", word: "Healthy",
    text: `All ${voters.length} servers are alive, ${leading} leads, and the cluster survives ${spare} ${spare === 1 ? "loss" : "losses"}.`,
  };
}

/** How many engines should be there: as the person said, else those that are, or were when their containers began. */
export function expectedCount(docker: Docker | null): number {
  const chosen = Number(expectedEngines.value);
  if (expectedEngines.value !== "" && Number.isInteger(chosen)) return chosen;
  return docker ? docker.engines.length + docker.silentHosts.length : 0;
}

export function OverviewPage({ dc }: { dc: string }): JSX.Element {
  const members = useMembers();
  const known = useServers();
  const self = useSelf();
  const { catalog, lost, error } = useCatalog();
  const counts = useMemo(() => catalog && countsOf(catalog), [catalog]);
  const summarized = useSummary(counts?.instances.total ?? 0);
  const ofServers = summarized.error.value instanceof HttpError ? undefined : summarized.data.value;
  const summary = useMemo(() => ofServers && catalog && withLostInstances(ofServers, catalog), [ofServers, catalog]);
  const seesCatalog = seesAll(SERVICES);
  // This page is rendered every second, and the lists may be long.
  const lists = useMemo(
    () => catalog && <>{summary && <Effects dc={dc} summary={summary} />}<Causes dc={dc} catalog={catalog} summary={summary} /></>,
    [dc, catalog, summary],
  );
  const sessions = useSessionList();
  const { docker } = useDocker(LOCATE_DOCKER_MS);
  const damages = useDamages(docker?.hasKeys ?? false);
  const damaged = damages.data.value?.length ?? 0;
  const shared = useSharedNetworks();
  useEffect(() => {
    if (docker) followDocker(docker);
  }, [docker]);
  const list = members.data.value ?? [];
  const fateOf = useFates(list);
  useEffect(() => {
    if (members.data.value) followMembers(list, fateOf);
  }, [members.data.value, list.filter(isServer).map(fateOf).join()]);

  const servers = [...known.servers].sort((a, b) => compareText(a.Node, b.Node));
  const health = useHealth();
  const everybody = seesAll(NODES) === false ? withHiddenServers(list, health.data.value?.Servers ?? []) : list;
  const removed = useRemovedServers(servers, everybody);
  const verification = useVerification();
  const stats = self.data.value?.Stats.raft ?? {};
  const expected = expectedCount(docker);
  if (!known.loaded || seesCatalog === undefined || (list.length === 0 && seesAll(NODES))) {
    return (
      <>
        <PageHead title="Overview" />
        <Waiting what="the cluster" error={known.error} />
      </>
    );
  }
  const sick = (health.data.value?.Servers ?? []).filter(({ Healthy }) => !Healthy);
  const warned = (health.data.value?.Servers ?? []).filter(({ Warnings }) => Warnings);
  const dev = self.data.value?.DebugConfig?.DevMode ?? false;
  const unknown = error ? `The checks cannot be read: ${errorText(error).replace(/\.$/, "")}.` : !seesCatalog ? "You may not see all nodes and services, so others may be failing." : "";
  const found = withDifferences(differences(verification.data.value), catalog || error ? verdict({ servers, members: everybody, counts, summary, unknown, docker, expected, damaged, sick, removed, dev }) : null);
  // A client agent has no part in Raft: then autopilot's word for it.
  const term = stats.term ?? health.data.value?.Servers?.find((each) => each.Leader)?.LastTerm;
  const tip = Math.max(0, ...servers.map(({ LastIndex }) => LastIndex));
  const serverMembers = everybody.filter(isServer);
  const leadingNode = leader.value ? (servers.find((server) => server.Leader) ?? servers.find(({ Address }) => Address === leader.value)) : undefined;
  const noneFailing = isOutdated.value || error ? "as last known" : !seesCatalog ? "" : removed.length + lost.length > 0 ? "not counting lost servers" : "none is failing";
  return (
    <>
      <PageHead title="Overview" />
      {found && (
        <section class={`verdict ${found.level}`} aria-label="Health of the cluster">
          {found.level !== "none" && <Icon name={found.level} />}
          <div>
            <p role="status" id="verdict"><strong>{found.word}.</strong> {found.text}</p>
            {found.alone && may("key:write") && <p><Link class="button primary" to={createPath(dc, "")}>Create a key</Link></p>}
          </div>
        </section>
      )}

      {known.warnings.map((text) => <Notice level="bad" title={`${text}.`} />)}
      <LostServers dc={dc} servers={lost} />
      {warned.length > 0 && <CapacityWarnings dc={dc} servers={warned} />}
      {!catalog && !error && <Waiting what="the checks" error={null} />}
      {lists}
      {counts && exceptions(counts.instances) && <SummaryNote live={summarized} />}
      {counts && (
        <dl class="figures">
          {([["Services", counts.services], ["Instances", counts.instances], ["Nodes", counts.nodes]] as const).map(([term, each]) => (
            <Figure key={term} term={term} value={formatNumber(each.total)} to={term === "Nodes" ? paths.nodes(dc) : paths.services(dc)} detail={
              [!seesCatalog && "that you may see", (term === "Services" && summary?.Services.length ? `${formatNumber(summary.Services.length)} affected` : exceptions(each)) || noneFailing].filter(Boolean).join(", ")
            } />
          ))}
        </dl>
      )}

      <Datacenters dc={dc} />

      <h2>Servers</h2>
      <dl class="figures">
        <Figure term="Leader" value={leader.value ? (leadingNode?.Node ?? leader.value) : "none"} detail={leader.value || "this agent knows of none"} />
        {servers.length > 0 && <Figure term="Voters" value={String(servers.filter(({ Voter }) => Voter).length)} detail={`of ${plural(servers.length, "server")}${may("operator:read") ? "" : thatYouMaySee(NODES)}`} />}
        <Figure term="Term" value={term === undefined ? "–" : String(term)} detail="of the election" />
        <Figure term="Commit index" value={stats.commit_index ? formatNumber(Number(stats.commit_index)) : tip > 0 ? formatNumber(tip) : "–"} detail={commitDetail(stats)} />
        <Figure term="Data age" value={dataAge(members.at.value)} detail={`read from ${self.data.value?.Config.NodeName ?? window.location.host}`} />
      </dl>
      <ul class="cards">
        {servers.map((server) => {
          const member = serverMembers.find(({ Tags, Name }) => Tags.id === server.ID || Name === server.Node);
          const isLeader = server === leadingNode;
          const lag = tip - server.LastIndex;
          const own = self.data.value?.Config.NodeID === server.ID;
          const judged = health.data.value?.Servers?.find(({ ID }) => ID === server.ID);
          const contact = own && stats.last_contact ? stats.last_contact : judged?.LastContact;
          return (
            <li key={server.ID} class={`card ${isLeader ? "leader" : ""}`}>
              <div class="card-head">
                <Link to={paths.node(dc, server.Node)}>{server.Node}</Link>
                {isLeader ? <Badge kind="accent">Leader</Badge> : <Badge>{!server.Voter ? "Not voting" : leadingNode ? "Follower" : "Voter"}</Badge>}
              </div>
              <p class="marks">
                {member ? <StatusOf word={statusWord(member)} /> : seesAll(NODES) && <Status level="warn">not a member</Status>}
                {judged && !judged.Healthy && <Status level="warn">unhealthy</Status>}
              </p>
              <dl class="card-facts">
                <dt>Address</dt><dd>{server.Address}</dd>
                <dt>Log</dt><dd>{server.LastIndex === 0 ? "unknown" : isLeader ? `index ${formatNumber(server.LastIndex)}` : lag === 0 ? "up to date" : `${plural(lag, "entry", "entries")} behind`}</dd>
                <dt>Last contact</dt><dd>{isLeader ? "it leads" : contact ? `${shortDuration(contact)} ago` : "unknown"}</dd>
                <dt>Version</dt><dd>{member ? versionOf(member) : "–"}</dd>
                {judged?.Problems && <><dt>Health</dt><dd>{problemOf(judged)}</dd></>}
                <VerdictFacts result={verification.data.value} id={server.ID} />
              </dl>
            </li>
          );
        })}
      </ul>
      <LastVerification live={verification} />

      <div class="columns">
        {(docker?.empty === false || shared || damaged > 0) && (
          <section>
            <h2>Docker</h2>
            <DockerStrip dc={dc} docker={docker} shared={shared} expected={expected} />
            <DamageCount dc={dc} live={damages} />
          </section>
        )}
        <section>
          <h2>In the store</h2>
          <ul class="counts">
            <Count to={paths.nodes(dc)} of={NODES} count={list.length} one="member" />
            <Count to={paths.sessions(dc)} of={SESSIONS} count={sessions?.length} one="session" />
            <li><Link to={folderPath(dc, "")}>Key/Value</Link></li>
            <LastSnapshot dc={dc} catalog={catalog} recorded={health.data.value?.LastBackup} />
          </ul>
        </section>
        <section>
          <h2>Seen in this tab</h2>
          <FeedList max={10} />
        </section>
      </div>

      {(docker?.empty === false || shared) && <Checklist servers={servers} members={list} docker={docker} expected={expected} />}
    </>
  );
}

/** Why the lists lack the affected services, or the times. */
function SummaryNote({ live: { data, error, status } }: { live: Live<Summary> }): JSX.Element | null {
  if ([404, 501].includes(status.value)) return <p class="hint">Affected services and times are not shown: they need servers of pyconsul 0.4.0 or later.</p>;
  if (error.value instanceof HttpError) return <p class="hint">Affected services and times cannot be read: {errorText(error.value)}</p>;
  return data.value?.RecordsTimes === false ? <p class="hint">The servers record no times before data format 5. See <code>pyconsul operator autopilot state</code>.</p> : null;
}

/** The nearest first, if there are several. */
function Datacenters({ dc }: { dc: string }): JSX.Element | null {
  const known = datacenters.value;
  const everywhere = useServersEverywhere(known.length > 1);
  if (known.length < 2) return null;
  return (
    <section aria-label="Datacenters">
      <h2>Datacenters</h2>
      <ul class="counts">
        {known.map((name) => {
          const servers = serversOf(everywhere, name);
          const alive = servers.filter(({ Status: status }) => status === ALIVE).length;
          return (
            <li key={name}>
              {name === dc ? <strong>{name}</strong> : <Link to={paths.overview(name)}>{name}</Link>}{" "}
              {servers.length > 0 && (
                <Status level={alive === 0 ? "bad" : alive < servers.length ? "warn" : "ok"}>
                  {alive === 0 ? "not reachable" : `${alive} of ${plural(servers.length, "server")}${thatYouMaySee(NODES)} alive`}
                </Status>
              )}
            </li>
          );
        })}
      </ul>
    </section>
  );
}

/** `readAt`: when the agent last answered for this page. Without a leader, that answer was old already. */
function dataAge(readAt: number): string {
  const currentAt = Math.min(readAt, noLeader.value ? (leaderlessSince.value ?? 0) : Infinity);
  return currentAt > 0 ? formatSpan(now.value - currentAt) : "unknown";
}

function commitDetail(stats: Record<string, string>): string {
  if (!stats.commit_index) return "the leader's log";
  const waiting = Number(stats.commit_index) - Number(stats.applied_index);
  return waiting > 0 ? `${formatNumber(waiting)} not applied yet` : "all applied here";
}

/** A Go duration without needless digits. */
function shortDuration(text: string): string {
  const ms = parseDuration(text.replace("µs", "us"));
  return ms >= 1000 ? formatSpan(ms) : ms >= 1 ? `${Math.round(ms)} ms` : "less than 1 ms";
}

function Figure({ term, value, detail, to }: { term: string; value: string; detail: string; to?: string }): JSX.Element {
  return (
    <div class="figure">
      <dt>{term}</dt>
      <dd>
        {to ? <Link class="figure-value" to={to} aria-label={`${term}: ${value}`}>{value}</Link> : <span class="figure-value">{value}</span>}
        <span class="hint">{detail}</span>
      </dd>
    </div>
  );
}

function Count({ to, of, count, one }: { to: string; of: Scope; count: number | undefined; one: string }): JSX.Element {
  return <li><Link to={to}>{(count !== undefined && counted(of, count, one)) || `${one}s`}</Link></li>;
}

/** Of `pyconsul snapshot agent`, if there was one. The notes of its check have the time, too, for older servers and other tokens. */
function LastSnapshot({ dc, catalog, recorded }: { dc: string; catalog: Catalog | undefined; recorded?: LastBackup }): JSX.Element | null {
  const found = catalog?.services.get(SNAPSHOT_SERVICE)?.instances.flatMap(({ checks }) => checks) ?? [];
  if (found.length === 0 && !recorded) return null;
  const isStopped = found.length > 0 ? found.every(({ Status: status }) => status !== "passing") : catalog && seesAll(SERVICES);
  const at = Math.max(recorded?.Saved ? Date.parse(recorded.Time) : 0, ...found.map(({ Notes }) => Date.parse(Notes ?? "") || 0));
  const text = at > 0 ? `Last snapshot ${formatSpan(now.value - at)} ago` : "No snapshot yet";
  return (
    <li>
      {found.length > 0 ? <Link to={paths.service(dc, SNAPSHOT_SERVICE)}>{text}</Link> : text}{" "}
      {isStopped && <Status level="warn">no new one is taken</Status>}
    </li>
  );
}

function DockerStrip({ dc, docker, shared, expected }: { dc: string; docker: Docker | null; shared: Shared | null | undefined; expected: number }): JSX.Element {
  if (shared && docker?.empty !== false) {
    const [first] = shared.problems;
    return (
      <>
        <p><Link to={paths.docker(dc)}>{plural(shared.hosts.length, "host")} {shared.hosts.length === 1 ? "has" : "share"} {plural(shared.networks.length, "network")}</Link>{thatYouMaySee(SHARED_KEYS)}</p>
        {first && <p><Status level="warn">{first}</Status></p>}
      </>
    );
  }
  if (!docker) return <p class="hint">Loading …</p>;
  const count = docker.engines.length;
  const addresses = joinWords(docker.engines.map(({ address }) => address));
  const seen = thatYouMaySee(keysBelow(docker.prefix));
  const problems = [...docker.networks, ...docker.endpoints].filter((each) => each.problems.length > 0).length;
  return (
    <>
      {docker.hasAllEngines
        ? <p><Status level={count < expected ? "warn" : count === 0 || isOutdated.value ? "none" : "ok"}>{count > expected ? plural(count, "engine") : `${count} of ${plural(expected, "engine")}`}: {addresses || "none"}</Status></p>
        : <p>Engines: {addresses || <Absent text="none" {...docker.ofEngines} />}</p>}
      <p><Link to={paths.docker(dc)}>{plural(docker.networks.length, "network")}, {plural(docker.endpoints.length, "endpoint")}</Link>{seen}</p>
      {problems > 0 && <p><Status level="warn">{plural(problems, "problem")}</Status></p>}
    </>
  );
}

function DamageCount({ dc, live }: { dc: string; live: Live<Damage[]> }): JSX.Element | null {
  const count = live.data.value?.length ?? 0;
  if (count > 0) return <p><Status level="bad">{plural(count, "damage")}: <Link to={paths.docker(dc)}>what it means, and the cure</Link></Status></p>;
  const doubt = uncheckedText(live);
  return doubt ? <p><Status level="none">{doubt}</Status></p> : null;
}

function Checklist({ servers, members, docker, expected }: { servers: RaftServer[]; members: Member[]; docker: Docker | null; expected: number }): JSX.Element | null {
  const hosts = new Set((docker?.endpoints ?? []).map(({ host }) => host));
  const steps: [string, boolean][] = [
    ["Servers joined", servers.length > 0],
    ["Leader elected", Boolean(leader.value)],
    ["One loss survivable", Boolean(leader.value) && quorumOf(servers, members).spare > 0],
    ["Engines registered", (docker?.engines.length ?? 0) >= Math.max(1, expected)],
    ["First overlay network", (docker?.networks.length ?? 0) > 0],
    ["Containers on two engines", hosts.size > 1],
  ];
  if (checklist.value === "off" || !docker?.hasAllEngines || steps.every(([, done]) => done)) return null;
  return (
    <section>
      <h2>On the way to overlay networks <Button kind="small" onClick={() => { checklist.value = "off"; }}>Hide these steps</Button></h2>
      <ol class="checklist">
        {steps.map(([text, done]) => (
          <li key={text} class={done ? "done" : ""}>
            <Icon name={done ? "ok" : "none"} />
            <span>{text}</span>
            <span class="sr-only">{done ? " (done)" : " (not yet)"}</span>
          </li>
        ))}
      </ol>
    </section>
  );
}
