// The overview's lists of failing checks and of maintenance: one line for each service and cause.
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { type Cause, type Place, causesOf, hasSeveralChecks } from "../causes";
import { formatNumber, plural } from "../format";
import { type Catalog, GOSSIP, reasonOf } from "../health";
import { paths } from "../paths";
import { type Summary, since, timesFinder } from "../status-history";
import { Link, StatusOf } from "../ui";
import { OverviewList } from "./overview-list";

const PLACES_MAX = 3;
/** A service with more causes than this has one line for its rarest. Every service and state has a line. */
const CAUSES_MAX = 8;

interface Props {
  dc: string;
  catalog: Catalog;
  timesOf: ReturnType<typeof timesFinder>;
}

export function Causes({ dc, catalog, summary }: Omit<Props, "timesOf"> & { summary: Summary | undefined }): JSX.Element {
  const causes = useMemo(() => causesOf(catalog), [catalog]);
  const props = { dc, catalog, timesOf: timesFinder(summary?.Checks) };
  // Critical nodes come first; then the causes have the order of the services that they affect.
  const ranks = new Map(summary?.Services.map(({ Name }, at) => [Name, at]));
  const rank = ({ service, state }: Cause) => ranks.get(service) ?? (!service && state === "critical" ? -1 : ranks.size);
  const planned = causes.filter(({ state }) => state === "maintenance");
  const failing = causes.filter(({ state }) => state !== "maintenance").sort((a, b) => rank(a) - rank(b));
  return (
    <>
      <OverviewList title="Failing checks" kind="alarms" lines={lines(props, failing)} />
      <OverviewList title="Maintenance" kind="planned" lines={lines(props, planned)} />
    </>
  );
}

function lines(props: Props, causes: Cause[]): JSX.Element[] {
  return [...Map.groupBy(causes, ({ state, service }) => `${state} ${service}`)].flatMap(([key, ofService]) => {
    const rest = ofService.length > CAUSES_MAX ? ofService.slice(CAUSES_MAX - 1) : [];
    const shown = ofService.slice(0, ofService.length - rest.length).map((cause) => <Line key={cause.key} {...props} cause={cause} />);
    if (rest.length === 0) return shown;
    const places = [...new Set(rest.flatMap((cause) => cause.places))];
    return [...shown, <Line key={key} {...props} cause={{ ...rest[0], places, checks: rest.flatMap(({ checks }) => checks) }} others={rest.length} />];
  });
}

/** `others`: it stands for so many causes. */
function Line({ dc, catalog, timesOf, cause, others }: Props & { cause: Cause; others?: number }): JSX.Element {
  const { state, service, check, places } = cause;
  const pathOf = ({ node, instance }: Place) => (instance ? paths.instance(dc, service, node.Node, instance.service.ID) : paths.node(dc, node.Node));
  const list = `${service ? paths.service(dc, service) : paths.nodes(dc)}?status=${state}`;
  const named = places.slice(0, PLACES_MAX);
  const nameOf = ({ node, instance }: Place) => (instance && named.filter((each) => each.node === node).length > 1 ? `${node.Node} (${instance.service.ID})` : node.Node);
  const text = textOf(cause);
  const times = cause.checks.map((each) => timesOf(each)?.Since ?? "").sort(); // one that is unknown may be the first
  return (
    <li class={state}>
      <StatusOf word={state} />
      <div>
        <p>
          <Link class="subject" to={places.length === 1 ? pathOf(places[0]) : list}>{service || (others ? plural(places.length, "node") : subjectOf(cause))}</Link>{" "}
          <span class="hint">
            {extentOf(cause, catalog)}
            {(service || places.length > 1) && <>{service ? ", on " : ": "}{named.map((place, at) => <>{at > 0 && ", "}<Link to={pathOf(place)}>{nameOf(place)}</Link></>)}</>}
            {places.length > named.length && <> and <Link to={list}>{formatNumber(places.length - named.length)} more</Link></>}
            {state !== "maintenance" && inMaintenance(places)}
            {times[0] && `,${since(times[0]) === since(times.at(-1)) ? "" : " the first"}${since(times[0])}`}
          </span>
        </p>
        <p class="cause" title={check.Output}>{others ? `${formatNumber(others)} other ${state === "maintenance" ? "reasons" : "outputs"}, such as: ${text}` : text}</p>
      </div>
    </li>
  );
}

/** Of a check of nodes. */
function subjectOf({ state, check, places }: Cause): string {
  const nodes = places.length === 1 ? `Node ${places[0].node.Node}` : plural(places.length, "node");
  if (state === "maintenance") return nodes;
  return check.CheckID === GOSSIP ? `${nodes} ${places.length === 1 ? "is" : "are"} unreachable` : `${nodes}: ${check.Name || check.CheckID}`;
}

function extentOf({ service, places }: Cause, catalog: Catalog): string {
  if (service) return `${formatNumber(places.length)} of ${plural(catalog.services.get(service.toLowerCase())?.instances.length ?? 0, "instance")}`;
  const instances = places.flatMap(({ node }) => node.instances);
  const names = [...new Set(instances.map((each) => each.service.Service))].sort();
  if (instances.length === 0) return "with no services";
  return `with ${plural(instances.length, "instance")} of ${names.length > PLACES_MAX ? plural(names.length, "service") : names.join(", ")}`;
}

function inMaintenance(places: Place[]): string {
  const count = places.filter(({ node, instance }) => (instance ?? node).states.includes("maintenance")).length;
  return count === 0 ? "" : places.length === 1 ? " (in maintenance)" : ` (${formatNumber(count)} in maintenance)`;
}

function textOf({ state, check, places }: Cause): string {
  if (state === "maintenance") return reasonOf(check);
  const [name, output] = [check.Name || check.CheckID, check.Output?.trim()];
  return !output ? `${name} has no output.` : hasSeveralChecks(places[0]) ? `${name}: ${output}` : output;
}
