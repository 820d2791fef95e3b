// The lists of intentions: all of them, and those that apply to one service.
import type { JSX } from "preact";
import { useMemo } from "preact/hooks";
import { defaultPolicy } from "../api";
import { useChanged } from "../changed";
import { INTENTIONS, counted } from "../coverage";
import { ListTools, NothingFound, passes, searchText } from "../facets";
import { matcher } from "../filter";
import { type Intention, WILDCARD, appliesFrom, appliesTo, findDeciding, findExact, useIntentions } from "../intentions";
import { NEW, intentionId, paths } from "../paths";
import { may } from "../permissions";
import { go, location_ } from "../router";
import { type Column, DataTable, compareText } from "../table";
import { Badge, Button, Link, Notice, PageHead } from "../ui";
import { Absent, None } from "../waiting";
import { ConnectionCheck } from "./intention-check";
import { ActionOf, WaitingForIntentions, serviceLabel, sourceLabel } from "./intention-parts";

/** The value of the filter `access`, as in Consul's UI. */
const accessOf = ({ Action }: Intention) => Action ?? "app-aware";

export function IntentionsPage({ dc }: { dc: string }): JSX.Element {
  const live = useIntentions();
  const all = live.data.value;
  const shown = useFiltered(all);
  return (
    <>
      <PageHead title="Intentions" count={all && counted(INTENTIONS, all.length, "intention")}>
        {all && <Button icon="plus" kind="primary" writes id="create" onClick={() => go(paths.intentions(dc, NEW))}>Create an intention</Button>}
      </PageHead>
      {!all ? <WaitingForIntentions error={live.error.value} /> : (
        <>
          <Explanation all={all} />
          <ConnectionCheck dc={dc} all={all} />
          <Tools rows={all} shown={shown.length} />
          {all.length === 0 ? <None title="There are no intentions yet" what="intentions" of={INTENTIONS} /> : <List dc={dc} label="Intentions" rows={all} shown={shown} />}
        </>
      )}
    </>
  );
}

/** The tab of a service. */
export function ServiceIntentions({ dc, name }: { dc: string; name: string }): JSX.Element {
  const live = useIntentions();
  const all = live.data.value;
  const [incoming, outgoing, both] = useMemo(() => {
    const lists = [(all ?? []).filter((each) => appliesTo(each, name)), (all ?? []).filter((each) => appliesFrom(each, name))];
    return [...lists, [...new Set(lists.flat())]];
  }, [all, name]);
  const shown = { incoming: useFiltered(incoming), outgoing: useFiltered(outgoing), both: useFiltered(both) };
  if (!all) return <WaitingForIntentions error={live.error.value} />;
  return (
    <>
      <Explanation all={all} />
      <ConnectionCheck dc={dc} all={all} service={name} />
      <Tools rows={both} shown={shown.both.length}>
        <Button icon="plus" kind="primary" writes={["intention:write", name]} onClick={() => go(paths.intentions(dc, NEW, name))}>Create an intention</Button>
      </Tools>
      <h2 class="break">Who may call {name}</h2>
      {may("intention:read", name) === false && <Notice level="warn" title={`Some may be missing: seeing all needs the permission intention:read on ${name}.`} />}
      {incoming.length === 0 ? <p><Absent text="No intention applies." of={INTENTIONS} /></p> : (
        <List dc={dc} service={name} label={`Who may call ${name}`} rows={incoming} shown={shown.incoming} isOverridden={(each) => findDeciding(incoming, { ...each, DestinationName: name }) !== each} />
      )}
      <h2 class="break">Whom {name} may call</h2>
      {outgoing.length === 0 ? <p><Absent text="No intention applies." of={INTENTIONS} /></p> : (
        <List dc={dc} service={name} label={`Whom ${name} may call`} rows={outgoing} shown={shown.outgoing} sortParameter="sort-outgoing" isOverridden={(each) => findDeciding(outgoing, { ...each, SourceName: name }) !== each} />
      )}
    </>
  );
}

function Explanation({ all }: { all: Intention[] }): JSX.Element {
  const fallsThrough = defaultPolicy.value && !findExact(all, { SourceName: WILDCARD, DestinationName: WILDCARD });
  return (
    <p class="hint">
      The matching intention with the highest precedence decides a connection.
      {fallsThrough && <> Without one, the default policy <strong>{defaultPolicy.value === "allow" ? "allows" : "denies"}</strong> it.</>}
      {" "}Proxies and Connect-native services enforce this; the servers block no traffic.
    </p>
  );
}

function useFiltered(rows: Intention[] | undefined): Intention[] {
  const { query } = location_.value;
  return useMemo(() => {
    const match = matcher(query.get("filter") ?? "", ["source", "destination"]);
    return (rows ?? []).filter((each) => {
      const fields = { source: [sourceLabel(each)], destination: [serviceLabel(each.DestinationName)] };
      return passes("access", accessOf(each)) && match({ text: searchText({ SourceName: fields.source, DestinationName: fields.destination, Description: [each.Description ?? ""] }), fields });
    });
  }, [rows, query]);
}

function Tools({ rows, shown, children }: { rows: Intention[]; shown: number; children?: JSX.Element }): JSX.Element {
  const facets = [{ name: "access", title: "Action", values: ["allow", "deny", "app-aware"], present: rows.map(accessOf) }];
  return <ListTools label="Filter intentions" shown={shown} total={rows.length} facets={facets} properties={["SourceName", "DestinationName", "Description"]}>{children}</ListTools>;
}

interface ListProps {
  dc: string;
  label: string;
  /** Before filtering. */
  rows: Intention[];
  shown: Intention[];
  service?: string;
  sortParameter?: string;
  /** Whether it has no effect on `service`, because one with a higher precedence always matches first. */
  isOverridden?: (each: Intention) => boolean;
}

function List({ dc, label, rows, shown, service, sortParameter, isOverridden }: ListProps): JSX.Element {
  const changed = useChanged(rows, intentionId, (each) => `${accessOf(each)} ${each.Description}`);
  if (shown.length === 0) return <NothingFound what="intentions" of={INTENTIONS} />;
  const columns: Column<Intention>[] = [
    {
      id: "SourceName", title: "Source", sort: (a, b) => compareText(a.SourceName, b.SourceName),
      render: (each) => (
        <Link class="row-link" data-row to={paths.intentions(dc, intentionId(each), service)} title={sourceLabel(each)}>
          <span class="ellipsis">{sourceLabel(each)}</span><span class="sr-only"> to {serviceLabel(each.DestinationName)}</span>
        </Link>
      ),
    },
    {
      id: "Action", title: "Action", width: isOverridden ? "11rem" : "8rem", sort: (a, b) => compareText(accessOf(a), accessOf(b)),
      render: (each) => <span class="marks"><ActionOf intention={each} />{isOverridden?.(each) && <Badge title={`For ${service}, an intention with a higher precedence decides instead`}>overridden</Badge>}</span>,
    },
    { id: "DestinationName", title: "Destination", sort: (a, b) => compareText(a.DestinationName, b.DestinationName), render: ({ DestinationName }) => <span class="ellipsis" title={DestinationName}>{serviceLabel(DestinationName)}</span> },
    { id: "description", title: "Description", wideOnly: true, render: ({ Description }) => <span class="ellipsis" title={Description}>{Description}</span> },
    { id: "Precedence", title: "Precedence", width: "6.5rem", numeric: true, wideOnly: true, sort: (a, b) => (a.Precedence ?? 0) - (b.Precedence ?? 0), render: ({ Precedence }) => Precedence },
  ];
  return <div class="intentions"><DataTable label={label} columns={columns} rows={shown} rowKey={intentionId} defaultSort="Precedence:desc" sortParameter={sortParameter} changed={changed} compact /></div>;
}
