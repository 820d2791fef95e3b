// The overview's lists of failing checks and of maintenance: one line for each service and cause.
import type { JSX } from "preact";
import { type Cause, type Place, causesOf, hasSeveralChecks } from "../causes";
import { formatNumber, plural } from "../format";
import { type Catalog, GOSSIP, groupBy, isMaintenance } from "../health";
import { paths } from "../paths";
import { Link, StatusOf } from "../ui";

const PLACES_MAX = 3;
/** A service with more causes than this has one line for its rarest. Every service and state has a line. */
const CAUSES_MAX = 8;
const NO_REASON = /^Maintenance mode is enabled for this \w+, but no reason was provided/;

interface Props {
  dc: string;
  catalog: Catalog;
}

export function Causes(props: Props): JSX.Element {
  const causes = causesOf(props.catalog);
  const planned = causes.filter(({ state }) => state === "maintenance");
  const failing = causes.filter(({ state }) => state !== "maintenance");
  return (
    <>
      {failing.length > 0 && <section><h2>Failing checks</h2><ul class="causes alarms">{lines(props, failing)}</ul></section>}
      {planned.length > 0 && <section><h2>Maintenance</h2><ul class="causes planned">{lines(props, planned)}</ul></section>}
    </>
  );
}

function lines({ dc, catalog }: Props, causes: Cause[]): JSX.Element[] {
  return [...groupBy(causes, ({ state, service }) => `${state} ${service}`)].flatMap(([key, ofService]) => {
    const rest = ofService.length > CAUSES_MAX ? ofService.slice(CAUSES_MAX - 1) : [];
    const shown = ofService.slice(0, ofService.length - rest.length).map((cause) => <Line key={cause.key} dc={dc} catalog={catalog} cause={cause} />);
    if (rest.length === 0) return shown;
    const places = [...new Set(rest.flatMap((cause) => cause.places))];
    return [...shown, <Line key={key} dc={dc} catalog={catalog} cause={{ ...rest[0], places }} others={rest.length} />];
  });
}

/** `others`: it stands for so many causes. */
function Line({ dc, catalog, cause, others }: Props & { cause: Cause; others?: number }): JSX.Element {
  const { state, service, check, places } = cause;
  const pathOf = ({ node, instance }: Place) => (instance ? paths.instance(dc, service, node.Node, instance.service.ID) : paths.node(dc, node.Node));
  const list = `${service ? paths.service(dc, service) : paths.nodes(dc)}?status=${state}`;
  const named = places.slice(0, PLACES_MAX);
  const nameOf = ({ node, instance }: Place) => (instance && named.filter((each) => each.node === node).length > 1 ? `${node.Node} (${instance.service.ID})` : node.Node);
  const text = textOf(cause);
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
  const count = places.filter(({ node, instance }) => node.checks.some(isMaintenance) || instance?.checks.some(isMaintenance)).length;
  return count === 0 ? "" : places.length === 1 ? " (in maintenance)" : ` (${formatNumber(count)} in maintenance)`;
}

function textOf({ state, check, places }: Cause): string {
  if (state === "maintenance") return !check.Notes || NO_REASON.test(check.Notes) ? "No reason was given." : check.Notes;
  const [name, output] = [check.Name || check.CheckID, check.Output?.trim()];
  return !output ? `${name} has no output.` : hasSeveralChecks(places[0]) ? `${name}: ${output}` : output;
}
