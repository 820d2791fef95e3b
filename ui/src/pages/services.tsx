// Services and checks, as the catalog holds them.
import type { JSX } from "preact";
import { useMemo, useState } from "preact/hooks";
import { useCatalog } from "../catalog";
import { useChanged } from "../changed";
import { SERVICES, counted, partsOf, seesAll, shortCount, thatYouMaySee } from "../coverage";
import { type Facet, ListTools, NothingFound, chosenOf, passes, searchText } from "../facets";
import { matcher } from "../filter";
import { formatNumber, formatWhen, withCount } from "../format";
import {
  type CatalogInstance, type CatalogService, type CheckRow, GOSSIP, type Health, PROXY, STATES, type Tally,
  compareStates, healthOf, healthOfService, isFailing, isUnreachable, sourceOf, stateOfCheck, stateOfTally, tally,
} from "../health";
import { instanceFilter, namesOf } from "../instance-filter";
import { useLive } from "../live";
import { paths } from "../paths";
import { location_, setQuery } from "../router";
import { type CheckTimes, timesFinder, useCheckHistory } from "../status-history";
import { Address, type Column, DataTable, compareText } from "../table";
import { Badge, Button, CopyButton, Facts, Link, Notice, PageHead, Status, StatusOf, Tabs } from "../ui";
import { Missing, None, Waiting } from "../waiting";
import { InstanceActions } from "./actions";
import { AllTags, LostServers, RowTags, Sources, StateOf } from "./catalog-parts";
import { ServiceIntentions } from "./intentions";
import { ServicesWithoutNodes } from "./limited";

/** A check with all its fields, as `/v1/health` has it. */
export interface Check extends Required<CheckRow> {
  ServiceName: string;
  Type: string;
  ServiceTags?: string[] | null;
}

interface Instance {
  Node: { Node: string; Address: string; Meta: Record<string, string> | null };
  Service: { ID: string; Service: string; Tags: string[] | null; Address: string; Port: number; Meta: Record<string, string> | null; TaggedAddresses?: Record<string, { Address: string; Port: number }> | null };
  Checks: Check[];
}

interface Summary extends CatalogService, Health {
  kind: string;
  counts: Tally;
  tags: string[];
  sources: string[];
}

const OUTPUT_LINES = 20;

/** Instances with equal tags mostly share one list. */
const tagsOf = (instances: CatalogInstance[]) => distinct([...new Set(instances.map(({ service }) => service.Tags))].flatMap((tags) => tags ?? []));

function summarize(service: CatalogService): Summary {
  const { instances } = service;
  return {
    ...service,
    kind: instances[0]?.service.Kind || "typical",
    ...healthOfService(service),
    counts: tally(instances),
    tags: tagsOf(instances),
    sources: distinct(instances.map((each) => sourceOf(each.service))),
  };
}

export function ServicesPage({ dc }: { dc: string }): JSX.Element {
  const { catalog, lost, error } = useCatalog();
  const all = useMemo(() => [...(catalog?.services.values() ?? [])].map(summarize), [catalog]);
  // A proxy is shown with its service, unless somebody looks for proxies.
  const rows = useMemo(() => all.filter(({ kind }) => kind !== PROXY || chosenOf("kind")?.includes(PROXY)), [all, location_.value.query]);
  const shown = useMemo(() => {
    const selects = instanceFilter((each) => ({ Name: namesOf(each), Tags: each.service.Tags ?? [] }));
    return rows.filter(({ kind, instances, proxies }) => passes("kind", kind) && selects([...instances, ...proxies]));
  }, [rows]);
  const kinds = all.map(({ kind }) => kind);
  const facets = [
    { name: "status", title: "Status", values: STATES, present: rows.flatMap(({ states }) => states) },
    { name: "kind", title: "Kind", values: distinct(kinds), present: kinds },
    sourceFacet(rows.map(({ sources }) => sources)),
  ];
  const changed = useChanged(catalog && rows, ({ name }) => name, (row) => [row.state, row.instances.length, ...row.tags].join(" "));
  const columns: Column<Summary>[] = [
    {
      id: "Name", title: "Service", main: true, width: "minmax(0, 2fr)", sort: (a, b) => compareText(a.name, b.name),
      render: ({ name, sources }) => <span class="marks"><Link class="row-link" data-row to={paths.service(dc, name)}>{name}</Link><Sources sources={sources} /></span>,
    },
    { id: "Status", title: "Status", width: "minmax(11rem, 2.4fr)", sort: (a, b) => compareStates(a.state, b.state) || compareText(a.name, b.name), render: (row) => <ServiceHealth dc={dc} service={row} /> },
    { id: "instances", title: "Instances", width: "6rem", numeric: true, sort: (a, b) => a.instances.length - b.instances.length, render: ({ instances }) => formatNumber(instances.length) },
    { id: "tags", title: "Tags", width: "minmax(0, 3fr)", render: ({ name, tags }) => <RowTags tags={tags} all={paths.service(dc, name, "tags")} filters /> },
  ];
  return (
    <>
      <PageHead title="Services" count={catalog && counted(SERVICES, rows.length, "service")} />
      <LostServers dc={dc} servers={lost} />
      <ListTools label="Filter services" shown={shown.length} total={rows.length} facets={facets} properties={["Name", "Tags"]} />
      {!catalog ? <Waiting what="the services" error={error} /> : rows.length === 0 ? (
        <ServicesWithoutNodes><None title="No service is registered" what="services" of={SERVICES} lost={lost.length > 0} /></ServicesWithoutNodes>
      ) : shown.length === 0 ? <NothingFound what="services" of={SERVICES} /> : (
        <DataTable label="Services" columns={columns} rows={shown} rowKey={({ name }) => name} defaultSort="Status:asc" changed={changed} />
      )}
    </>
  );
}

const distinct = (values: string[]) => [...new Set(values)].filter(Boolean).sort();

/** What registered the rows, for some of which nothing says it. */
function sourceFacet(sources: string[][]): Facet {
  const present = sources.flatMap((each) => (each.length > 0 ? each : [""]));
  return { name: "source", title: "Source", values: distinct(present), present };
}

function ServiceHealth({ dc, service }: { dc: string; service: Summary }): JSX.Element {
  const { state, counts, instances, proxies } = service;
  const fails = isFailing(state);
  const lost = instances.filter(({ node }) => node.lost).length;
  const proxy = fails && stateOfTally(counts) !== state ? proxies.find((each) => each.state === state) : undefined;
  const details = [
    fails && !proxy && `${formatNumber(counts[state])} of ${formatNumber(instances.length)}`,
    lost > 0 && `${formatNumber(lost)} lost`,
    state === "critical" && counts.warning > 0 && `${formatNumber(counts.warning)} warning`,
    state !== "maintenance" && counts.maintenance > 0 && `${formatNumber(counts.maintenance)} in maintenance`,
  ].filter(Boolean).join(", ");
  return (
    <span class="marks">
      <StateOf state={state} />
      {proxy && <Link class="hint" to={paths.service(dc, proxy.service.Service)}>in its proxy</Link>}
      {details && <span class="hint">{details}</span>}
    </span>
  );
}

/** The agent's `ui_config.dashboard_url_templates.service`; empty if it has none. */
const DASHBOARD = document.documentElement.dataset.serviceDashboard ?? "";

/** Other placeholders, such as that of the namespace, are left empty. */
function dashboardOf(dc: string, name: string): string {
  const values = new Map([["Service.Name", name], ["Datacenter", dc]]);
  return DASHBOARD.replace(/\{\{\s*([\w.]+)\s*\}\}/g, (_, placeholder: string) => encodeURIComponent(values.get(placeholder) ?? ""));
}

export function ServicePage({ dc, name, tab, instance }: { dc: string; name: string; tab: string; instance?: { node: string; id: string } }): JSX.Element {
  return instance ? <InstancePage dc={dc} name={name} tab={tab} wanted={instance} /> : <InstancesPage dc={dc} name={name} tab={tab} />;
}

const NO_INSTANCES: CatalogInstance[] = [];

const propertiesOf = ({ node, service }: CatalogInstance) => ({
  Name: [service.Service], Node: [node.Node], Tags: service.Tags ?? [], ID: [service.ID], Address: [addressOf({ Node: node, Service: service })], Port: [String(service.Port)],
  "Service.Meta": Object.entries(service.Meta ?? {}).flat(), "Node.Meta": Object.entries(node.Meta ?? {}).flat(),
});

function InstancesPage({ dc, name, tab }: { dc: string; name: string; tab: string }): JSX.Element {
  const { catalog, lost, error } = useCatalog();
  const [kept, setKept] = useState(NO_INSTANCES);
  const found = catalog?.services.get(name.toLowerCase());
  const onlyProxies = found?.instances.length === 0;
  const current = (onlyProxies ? found.proxies : found?.instances) ?? NO_INSTANCES;
  if (current.length > 0 && current !== kept) setKept(current);
  const gone = catalog !== undefined && current.length === 0;
  const instances = gone ? kept : current;
  const changed = useChanged(catalog && instances, keyOfInstance, ({ state, service }) => `${state} ${service.Port}`);
  const query = location_.value.query;
  const shown = useMemo(() => {
    const selects = instanceFilter(propertiesOf);
    return instances.filter((each) => selects([each]));
  }, [instances, query]);
  const tags = useMemo(() => tagsOf(instances), [instances]);
  const sources = [...new Set(instances.map(({ service }) => sourceOf(service)))];
  const pathOf = ({ node, service }: CatalogInstance, part?: string) => paths.instance(dc, service.Service, node.Node, service.ID, part);
  const columns: Column<CatalogInstance>[] = [
    {
      id: "id", title: "Instance", main: true, width: "minmax(0, 2fr)", sort: (a, b) => compareText(a.service.ID, b.service.ID),
      render: (each) => (
        <span class="marks">
          <Link class="row-link" data-row to={pathOf(each)} title={each.service.ID}>{each.service.ID}</Link>
          {sources.length > 1 && <Sources sources={[sourceOf(each.service)]} />}
          {each.states.slice(1).map((state) => <Badge key={state}>{state}</Badge>)}
        </span>
      ),
    },
    {
      id: "Status", title: "Status", width: "12.25em", sort: (a, b) => compareStates(a.state, b.state),
      render: ({ state, checks, node }) => gone ? <span class="hint">no longer listed</span> : <span class="marks"><StateOf state={state} />{state !== "passing" && state !== healthOf(checks).state && <span class="hint">{node.lost ? "lost" : "by node"}</span>}</span>,
    },
    { id: "Node", title: "Node", width: "minmax(0, 1.6fr)", sort: (a, b) => compareText(a.node.Node, b.node.Node), render: ({ node }) => <Link to={paths.node(dc, node.Node)} title={node.Node}>{node.Node}</Link> },
    {
      id: "address", title: "Address", width: "minmax(12.2em, 1.7fr)", address: true,
      render: ({ node, service }) => {
        const address = addressOf({ Node: node, Service: service });
        return <span class="with-copy"><Address text={address} /> <CopyButton text={address} what={`the address of ${service.ID}`} /></span>;
      },
    },
  ];
  if (tags.length > 0) columns.push({ id: "tags", title: "Tags", width: "minmax(0, 2fr)", render: (each) => <RowTags tags={each.service.Tags ?? []} all={pathOf(each, "metadata")} /> });
  return (
    <>
      <PageHead title={name} heading={<>{name} <Sources sources={sources} /></>} above={<ServiceCrumbs dc={dc} name={name} />} count={catalog && (onlyProxies ? counted(SERVICES, instances.length, "proxy", "proxies") : counted(SERVICES, current.length, "instance"))}>
        {DASHBOARD && <a class="button" href={dashboardOf(dc, name)} target="_blank" rel="noopener noreferrer">Open dashboard</a>}
      </PageHead>
      <LostServers dc={dc} servers={lost} />
      {onlyProxies && <Notice level="warn" title={`This service has no instance${thatYouMaySee(SERVICES)}. These are its proxies.`} />}
      {gone && <ServicesWithoutNodes name={name}>{kept.length > 0 && seesAll(SERVICES) ? <Notice level="warn" title="This service was deregistered while it was open. This is what it was." /> : <Missing what="service" of={SERVICES} lost={lost.length > 0} />}</ServicesWithoutNodes>}
      {!catalog ? <Waiting what="this service" error={error} /> : (
        <>
          <Tabs current={tab} tabs={[{ id: "instances", title: "Instances", to: paths.service(dc, name, "instances") }, { id: "intentions", title: "Intentions", to: paths.intentions(dc, undefined, name) }, { id: "tags", title: withCount("Tags", shortCount(SERVICES, tags.length)), to: paths.service(dc, name, "tags") }]} />
          {tab === "intentions" ? <ServiceIntentions dc={dc} name={name} /> : tab === "tags" ? (tags.length > 0 ? <AllTags tags={tags} /> : <None title="No instance has tags" what="tags" of={SERVICES} lost={lost.length > 0} />) : instances.length > 0 && (
            <>
              <ListTools
                label="Filter instances" shown={shown.length} total={instances.length}
                facets={[
                  { name: "status", title: "Status", values: STATES, present: instances.flatMap(({ states }) => states) },
                  sourceFacet(instances.map(({ service }) => [sourceOf(service)])),
                ]}
                properties={["Name", "Node", "Tags", "ID", "Address", "Port", "Service.Meta", "Node.Meta"]}
              />
              {shown.length === 0 ? <NothingFound what="instances" of={SERVICES} /> : <DataTable label={`Instances of ${name}`} columns={columns} rows={shown} rowKey={keyOfInstance} defaultSort="Status:asc" changed={changed} />}
            </>
          )}
        </>
      )}
    </>
  );
}

const keyOfInstance = ({ node, service }: CatalogInstance) => `${node.Node} ${service.ID}`;

function addressOf({ Node, Service }: { Node: { Address: string }; Service: { Address: string; Port: number } }): string {
  const address = Service.Address || Node.Address;
  return Service.Port ? `${address.includes(":") ? `[${address}]` : address}:${Service.Port}` : address;
}

function ServiceCrumbs({ dc, name, more }: { dc: string; name: string; more?: string }): JSX.Element {
  return (
    <nav class="crumbs" aria-label="Path">
      <ol>
        <li><Link to={paths.services(dc)}>Services</Link></li>
        <li>{more ? <Link to={paths.service(dc, name)}>{name}</Link> : <span>{name}</span>}</li>
        {more && <li><span>{more}</span></li>}
      </ol>
    </nav>
  );
}

interface InstanceProps {
  dc: string;
  name: string;
  tab: string;
  wanted: { node: string; id: string };
}

function InstancePage({ dc, name, tab, wanted }: InstanceProps): JSX.Element {
  // The service may have thousands of other instances. A filter cannot quote a backtick.
  const filter = wanted.node.includes("`") || wanted.id.includes("`") ? undefined : `Service.ID == \`${wanted.id}\` and Node.Node == \`${wanted.node}\``;
  const live = useLive<Instance[]>(`health/service/${encodeURIComponent(name)}`, { query: { filter } });
  const instance = live.data.value?.find(({ Node, Service }) => Node.Node === wanted.node && Service.ID === wanted.id);
  const tags = instance?.Service.Tags ?? [];
  const tabs = ["health-checks", "metadata", "addresses"];
  const current = tabs.includes(tab) ? tab : "health-checks";
  return (
    <>
      <PageHead title={wanted.id} heading={<>{wanted.id} {instance && <Sources sources={[sourceOf(instance.Service)]} />}</>} above={<ServiceCrumbs dc={dc} name={name} more={wanted.id} />}>
        {instance && <InstanceActions key={`${wanted.node} ${wanted.id}`} node={wanted.node} service={instance.Service} checks={instance.Checks} />}
      </PageHead>
      {!instance ? (live.at.value > 0 ? <MissingInstance dc={dc} node={wanted.node} /> : <Waiting what="this instance" error={live.error.value} />) : (
        <>
          <Facts facts={[["Address", <>{addressOf(instance)} <CopyButton text={addressOf(instance)} what="the address" /></>], ["Node", <Link to={paths.node(dc, wanted.node)}>{wanted.node}</Link>], ["Tags", tags.length > 0 ? <RowTags tags={tags} all={paths.instance(dc, name, wanted.node, wanted.id, "metadata")} /> : "none"]]} />
          <Tabs
            current={current}
            tabs={[["health-checks", `Health checks (${instance.Checks.length})`], ["metadata", "Tags and metadata"], ["addresses", "Addresses"]].map(([id, title]) => ({ id, title, to: paths.instance(dc, name, wanted.node, wanted.id, id) }))}
          />
          {current === "health-checks" && (instance.Checks.length > 0 ? <CheckList node={wanted.node} checks={instance.Checks} /> : <None title="There are no checks" what="checks" of={partsOf("service", name)} />)}
          {current === "metadata" && tags.length > 0 && <AllTags tags={tags} />}
          {current === "metadata" && (Object.keys(instance.Service.Meta ?? {}).length > 0 ? <Facts facts={Object.entries(instance.Service.Meta ?? {})} /> : tags.length === 0 && <None title="There are no tags and no metadata" what="tags and metadata" of={partsOf("service", name)} />)}
          {current === "addresses" && (Object.keys(instance.Service.TaggedAddresses ?? {}).length > 0 ? <Facts facts={Object.entries(instance.Service.TaggedAddresses ?? {}).map(([tag, { Address, Port }]) => [tag, `${Address}:${Port}`])} /> : <None title="There are no tagged addresses" what="tagged addresses" of={partsOf("service", name)} />)}
        </>
      )}
    </>
  );
}

function MissingInstance({ dc, node }: { dc: string; node: string }): JSX.Element {
  const { catalog, lost } = useCatalog();
  const own = lost.filter(({ name }) => name === node);
  return <><LostServers dc={dc} servers={own} /><Missing what="instance" of={SERVICES} lost={own.length > 0} unread={!catalog} /></>;
}

const CHECK_PROPERTIES = ["Name", "Node", "CheckID", "Notes", "Output", "ServiceTags"];

/** The type of a check: what the catalog says, and gossip's own is known by its id. */
const typeOf = (check: Check) => (check.CheckID === GOSSIP ? "serf" : check.Type);

const kindOfCheck = ({ ServiceID }: Check) => (ServiceID ? "service" : "node");

/** Checks on one node, with the filters of the address. */
export function CheckList({ node, checks }: { node: string; checks: Check[] }): JSX.Element {
  const timesOf = timesFinder(useCheckHistory(node));
  const query = location_.value.query;
  const [by, direction] = (query.get("sort") || "Status:asc").split(":");
  const filter = query.get("filter") ?? "";
  const match = matcher(filter, ["status", "node", "type"]);
  const shown = checks.filter(
    (check) =>
      passes("status", stateOfCheck(check)) && passes("kind", kindOfCheck(check)) && passes("check", typeOf(check)) &&
        match({
          text: searchText({ Name: [check.Name], Node: [check.Node, check.ServiceName], CheckID: [check.CheckID], Notes: [check.Notes], Output: [check.Output], ServiceTags: check.ServiceTags ?? [] }),
          fields: { status: [stateOfCheck(check)], node: [check.Node], type: [typeOf(check)] },
        }),
  );
  const order = by.toLowerCase() === "name" ? compareName : (a: Check, b: Check) => compareStates(stateOfCheck(a), stateOfCheck(b)) || compareName(a, b);
  const sorted = [...shown].sort((a, b) => (direction === "desc" ? -1 : 1) * order(a, b));
  const facets = [
    { name: "status", title: "Status", values: STATES.slice(0, -1), present: checks.map(stateOfCheck) },
    { name: "kind", title: "Kind", values: ["service", "node"], present: checks.map(kindOfCheck) },
    { name: "check", title: "Type", values: distinct(checks.map(typeOf)), present: checks.map(typeOf) },
  ];
  return (
    <>
      <ListTools label="Filter checks" shown={shown.length} total={checks.length} facets={facets} properties={CHECK_PROPERTIES}>
        {checks.length > 1 && <Button onClick={() => setQuery("sort", by.toLowerCase() === "name" ? "" : "Name:asc")}>{by.toLowerCase() === "name" ? "Worst first" : "By name"}</Button>}
      </ListTools>
      {shown.length === 0 && <NothingFound what="checks" of={SERVICES} />}
      {isUnreachable(checks) && <Notice level="warn" title="The node does not answer to gossip, so the other statuses are those from before." />}
      <ul class="cards checks">
        {sorted.map((check) => (
          <li key={`${check.Node} ${check.CheckID}`} class="card">
            <div class="card-head"><strong>{check.Name || check.CheckID}</strong><StateOf state={stateOfCheck(check)} /></div>
            <p class="hint">{check.CheckID} on {check.Node}{check.ServiceName && `, of ${check.ServiceName}`}{check.Type && `, ${check.Type}`}</p>
            {check.Notes && <p>{check.Notes}</p>}
            {check.Output && <Output text={check.Output} name={check.Name} />}
            <StatusChanges times={timesOf(check)} />
          </li>
        ))}
      </ul>
      {shown.some((check) => check.Output && check.Type && check.CheckID !== GOSSIP) && (
        <p class="hint">An output may be several minutes old: while a check keeps its status, its agent delays new output (<code>check_update_interval</code>).</p>
      )}
    </>
  );
}

function StatusChanges({ times }: { times: CheckTimes | undefined }): JSX.Element | null {
  if (!times) return null;
  if (!times.Changes?.length) return <p class="hint">The time of its last change is not known.</p>;
  return (
    <div class="status-changes">
      <p class="card-head">Recent changes {times.Flapping && <Status level="warn">flapping</Status>}</p>
      <ol>
        {times.Changes.map(({ At, Status: status, Registered }) => (
          <li><time dateTime={At}>{formatWhen(At, "2-digit")}</time> <StatusOf word={stateOfCheck({ ...times, Status: status })} /> {Registered && <span class="hint">registered</span>}</li>
        ))}
      </ol>
    </div>
  );
}

const compareName = (a: Check, b: Check) => compareText(a.Name, b.Name);

function Output({ text, name }: { text: string; name: string }): JSX.Element {
  const [open, setOpen] = useState(false);
  const lines = text.split("\n");
  const folded = !open && lines.length > OUTPUT_LINES;
  return (
    <div class="output">
      <pre class="code wrap" tabIndex={0} aria-label={`Output of ${name}`}>{folded ? lines.slice(0, OUTPUT_LINES).join("\n") : text}</pre>
      <CopyButton text={text} what={`the output of ${name}`} />
      {lines.length > OUTPUT_LINES && <Button kind="small" onClick={() => setOpen(!open)}>{open ? "Fold" : `Show all ${lines.length} lines`}</Button>}
    </div>
  );
}
