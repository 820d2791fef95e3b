// Who loads the servers, and what takes their memory.
//
// Measuring costs the servers CPU time, so a paused or hidden page does not measure. The query parameters `duration`,
// `server` and `prefix` define the measurement; a longer one finds rare requests and slow growth. `tab`, `by` and
// `sort` only rearrange the last measurement. The web UI's own requests are listed like any others.
import type { ComponentChildren, JSX } from "preact";
import { LOAD, keysBelow } from "../coverage";
import { formatBytes, formatNumber, formatTime } from "../format";
import { paused } from "../live";
import { folderPath, keyPath, paths } from "../paths";
import { may } from "../permissions";
import { datacenter as dc, location_, queryWith, setQuery } from "../router";
import { Address, type Column, DataTable } from "../table";
import { type Load, type LoadRow, type PrefixRow, type ServerLoad, type SizeRow, type TopReport, measured, useTop } from "../top";
import { Badge, Link, Notice, PageHead, PathText, Segmented, Tabs } from "../ui";
import { None, Waiting } from "../waiting";
import { Crumbs } from "./kv-crumbs";

const DURATIONS = ["2s", "10s", "30s"];
const FIELDS = ["Client", "Token", "Route", "Resource"] as const;
const GROUPINGS = ["All", ...FIELDS];
const NO_ENDPOINT = [404, 501];

const parameter = (name: string) => location_.value.query.get(name) ?? "";
const choice = (name: string, choices: string[]) => choices.find((each) => each.toLowerCase() === parameter(name)) ?? choices[0];
const hereWith = (values: Record<string, string>) => paths.load(dc) + queryWith(values);

export function LoadPage(): JSX.Element {
  const duration = choice("duration", DURATIONS);
  const tab = choice("tab", ["requests", "memory"]);
  const prefix = parameter("prefix");
  const server = parameter("server");
  const live = useTop(parseInt(duration), prefix, server);
  const report = live.data.value;
  return (
    <div class="load">
      <PageHead title={server ? `Load of ${server}` : "Load"} count={report && `measured at ${formatTime(live.at.value)}`}>
        {server && <Link class="button" to={hereWith({ server: "" })}>All servers</Link>}
        <span class="hint">Measure for</span>
        <Segmented label="Measure for" choices={DURATIONS} current={duration} onChoose={(each) => setQuery("duration", each)} />
      </PageHead>
      <Tabs current={tab} tabs={[{ id: "requests", title: "Requests", to: hereWith({ tab: "" }) }, { id: "memory", title: "Memory", to: hereWith({ tab: "memory" }) }]} />
      {prefix && <div class="toolbar">{hint("Keys are grouped by the folders in")}<Crumbs dc={dc} path={prefix} last to={(each) => hereWith({ prefix: each })} /></div>}
      {NO_ENDPOINT.includes(live.status.value) ? (
        <Notice title="The load cannot be measured here">This agent or the servers of {dc} are Consul, or pyconsul before 0.4.0.</Notice>
      ) : live.error.value ? <Waiting what="the load" error={live.error.value} /> : !report && (
        <p class="loading" role="status">{paused.value ? "Nothing is measured while the page is paused." : `Measuring for ${duration} …`}</p>
      )}
      {report?.Servers.map(({ Node, Error }) => Error && <Notice key={Node} level="warn" title={`${Node} was not measured`}>{Error}</Notice>)}
      {report && measured(report).length > 0 && (tab === "memory" ? <Memory report={report} /> : <Requests report={report} />)}
    </div>
  );
}

// Cells and columns

const hint = (text: string) => <span class="hint">{text}</span>;
const rate = (perSecond: number) => formatNumber(perSecond < 10 ? Number(perSecond.toPrecision(2)) : Math.round(perSecond));
const percent = (share: number) => `${(100 * share).toFixed(1)} %`;
const bytes = (count: number) => formatBytes(Math.round(Math.abs(count)));
const keyOrFolder = (name: string) => (/(^|\/)$/.test(name) ? folderPath : keyPath)(dc, name);

/** A long name is cut after a few lines. */
const nameLink = (name: string, to: string) => <Link data-row class="name" title={name} to={to}><PathText path={name} /></Link>;

const CELLS: Record<(typeof FIELDS)[number], (row: LoadRow) => ComponentChildren> = {
  Client: ({ Client }) => Client && (
    <span>
      <Address text={Client.Address || "local"} /> {hint(Client.Protocol + (Client.Datacenter && ` from ${Client.Datacenter}`))}
      {Client.Node && nameLink(Client.Node, paths.node(Client.Datacenter || dc, Client.Node))}
    </span>
  ),
  Token: ({ Token }) => {
    if (!Token?.AccessorID) return Token && hint("unknown token");
    const id = Token.AccessorID.slice(0, 8);
    return may("acl:read") ? <span>{nameLink(Token.Description || id, paths.acls(dc, "tokens", Token.AccessorID))} {Token.Description && hint(id)}</span> : id;
  },
  Route: ({ Route }) => Route && <span><PathText path={Route} /></span>,
  Resource: ({ Resource }) => {
    if (!Resource) return null;
    const { Kind, Name } = Resource;
    if (!Name) return hint(Name === null ? `hidden ${Kind}` : `all ${Kind}s`);
    return <span class="resource">{hint(Kind)} {Kind === "key" ? keyLink(Name, parameter("tab")) : nameLink(Name, paths[Kind](dc, Name))}</span>;
  },
};

/** A folder leads to the same figures by subfolder, until it is the prefix itself. */
function keyLink(name: string, tab: string): JSX.Element {
  return nameLink(name, name.endsWith("/") && name !== parameter("prefix") ? hereWith({ prefix: name, tab }) : keyOrFolder(name));
}

const prefixCell = ({ Name }: SizeRow) => (Name === parameter("prefix") ? hint("keys in no further folder") : keyLink(Name, "memory"));

function numeric<Row>(id: string, title: string, of: (row: Row) => number, show: (value: number, row: Row) => ComponentChildren, width = "5.5rem"): Column<Row> {
  return { id, title, width, numeric: true, largestFirst: true, sort: (a, b) => of(a) - of(b), render: (row) => show(of(row), row) };
}

function loadColumns(seconds: number): Column<Load>[] {
  return [
    numeric("cpu", "CPU", (row) => row.CPUSeconds / seconds, percent, "3.8rem"),
    numeric("requests", "Req/s", (row) => row.Requests / seconds, rate, "3.5rem"),
    numeric("errors", "Errors/s", (row) => row.Errors / seconds, (value, { ErrorStatus }) => value && (
      <span><strong class="problem line">{rate(value)}</strong> {ErrorStatus > 0 && hint(`HTTP ${ErrorStatus}`)}</span>
    ), "4.6rem"),
    numeric("bytes", "Bytes/s", (row) => row.BytesIn + row.BytesOut, (_, row) => (
      <span><span class="line">{bytes(row.BytesIn / seconds)} {hint("in")}</span> {bytes(row.BytesOut / seconds)} {hint("out")}</span>
    ), "7rem"),
    numeric("watches", "Watches", (row) => row.Watches, formatNumber, "4.2rem"),
  ];
}

/** Servers are few, so they stay in the order of their names. */
function ServerTable({ label, report, figures }: { label: string; report: TopReport; figures: Column<ServerLoad & Load>[] }): JSX.Element {
  const columns: typeof figures = [
    { id: "server", title: "Server", main: true, width: "minmax(0, 1.5fr)", render: ({ Node, Leader }) => <span class="marks">{nameLink(Node, hereWith({ server: Node }))} {Leader && <Badge kind="accent">leader</Badge>}</span> },
    numeric("memory", "Memory", (row) => row.ResidentBytes, bytes),
    ...figures,
  ];
  const rows = measured(report).map((server) => ({ ...server.Total, ...server, ErrorStatus: 0 })); // with the CPU time of the process
  return <DataTable label={label} columns={columns.map((column) => ({ ...column, sort: undefined }))} rows={rows} rowKey={({ Node }) => Node} />;
}

const sizeColumns = (rows: string): Column<SizeRow>[] => [numeric("size", "Size", (row) => row.Bytes, bytes), numeric("rows", rows, (row) => row.Rows, formatNumber)];

// The tabs

function Requests({ report }: { report: TopReport }): JSX.Element {
  const by = choice("by", GROUPINGS);
  const rows = report.By[by];
  const load = loadColumns(report.Seconds);
  const subjects = FIELDS.filter((id) => rows.some((row) => row[id])).map((id, at) => ({ id, title: id, main: at === 0, address: id === "Client", render: CELLS[id] }));
  const most = <Row,>(title: string, among: Row[], of: (row: Row) => number, show: (perSecond: number) => string, cell: (row: Row) => ComponentChildren) => {
    const [row] = among.filter((each) => of(each) > 0).sort((a, b) => of(b) - of(a));
    return <div class="figure"><dt>{title}</dt><dd><span class="figure-value">{row ? show(of(row) / report.Seconds) : "none"}</span> {row && cell(row)}</dd></div>;
  };
  return (
    <>
      <dl class="figures">
        {most("Most CPU", report.By.Client, (row) => row.CPUSeconds, percent, CELLS.Client)}
        {most("Most requests", report.By.Client, (row) => row.Requests, (value) => `${rate(value)}/s`, CELLS.Client)}
        {most("Most errors", report.By.Client, (row) => row.Errors, (value) => `${rate(value)}/s`, CELLS.Client)}
        {report.Prefixes.length > 0 && most("Fastest growth", report.Prefixes, (row) => row.Growth, (value) => `+${bytes(value)}/s`, prefixCell)}
      </dl>
      <ServerTable label="Servers" report={report} figures={load} />
      <div class="list-head">
        <h2>Requests by {by === "All" ? "client, token, route and resource" : by.toLowerCase()}</h2>
        <Segmented label="Group by" choices={GROUPINGS} current={by} onChoose={(each) => setQuery("by", each.toLowerCase())} />
      </div>
      <p class="hint">The heaviest are listed. Their CPU time excludes sockets, Raft and disk, so the servers use more. 100 % is one core.</p>
      {rows.length === 0 ? <None what="requests" of={LOAD} title={report.By.All.length > 0 ? `No request had a ${by.toLowerCase()}` : "There were no requests"} /> : (
        <DataTable<LoadRow> label="Requests" columns={[...subjects, ...load]} rows={rows} rowKey={(row) => JSON.stringify(FIELDS.map((id) => row[id]))} defaultSort="cpu:desc" />
      )}
    </>
  );
}

function Memory({ report }: { report: TopReport }): JSX.Element {
  const buffers = [...new Set(report.Servers.flatMap(({ Buffers }) => Object.keys(Buffers)))].map((name) => numeric<ServerLoad>(name, name, ({ Buffers }) => Buffers[name] ?? 0, bytes, "minmax(0, 1fr)"));
  const prefixes: Column<PrefixRow>[] = [
    { id: "name", title: "Prefix", main: true, render: prefixCell },
    numeric("growth", "Growth/s", (row) => row.Growth / report.Seconds, (value) => (value > 0 ? <strong class="status warn">+{bytes(value)}</strong> : value && `−${bytes(value)}`), "7rem"),
    ...sizeColumns("Keys"),
  ];
  return (
    <>
      <div class="list-head">
        <h2>Largest and fastest growing prefixes</h2>
        <Link to={keyOrFolder(parameter("prefix"))}>Open in Key/Value</Link>
      </div>
      {report.Prefixes.length === 0 ? <None what="keys here" of={keysBelow(parameter("prefix"))} title="No keys were measured here" /> : (
        <DataTable label="Prefixes" columns={prefixes} rows={report.Prefixes} rowKey={({ Name }) => Name} defaultSort="growth:desc" sortParameter="prefixes" />
      )}
      <h2>Buffers</h2>
      <ServerTable label="Buffers" report={report} figures={buffers} />
      <h2>Tables</h2>
      <DataTable<SizeRow> label="Tables" columns={[{ id: "name", title: "Table", main: true, render: ({ Name }) => Name }, ...sizeColumns("Rows")]} rows={report.Tables} rowKey={({ Name }) => Name} defaultSort="size:desc" sortParameter="tables" />
    </>
  );
}
