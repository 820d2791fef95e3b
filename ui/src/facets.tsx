// The filters of lists under Consul's names, kept in the address: `status`, `kind`, `check`, `source`, `access` narrow
// a list, `searchproperty` says what the search looks at. Values of one filter are alternatives, filters add up.
import { computed } from "@preact/signals";
import type { ComponentChildren, JSX } from "preact";
import { type Scope, thatYouMaySee } from "./coverage";
import { wordFor } from "./health";
import { Icon } from "./icons";
import { location_, setQueries, setQuery } from "./router";
import { FilterBox } from "./filter-box";
import { Button, Popup } from "./ui";
import { Placeholder } from "./waiting";

export interface Facet {
  /** Of the address. */
  name: string;
  title: string;
  values: readonly string[];
  /** Those of the rows, one for each row at least: a filter that would leave all of them is not offered. */
  present: string[];
}

/** So few rows are looked through faster than filtered. */
const FEW = 3;

const NARROWING = ["status", "kind", "check", "source", "access"];

/** A value of the address as the rows show it. */
const labelOf = (name: string, value: string) => (name === "status" ? wordFor(value) : value);

/** Parsed once, because a list asks for each of its instances. */
const choices = computed(() => new Map([...location_.value.query].map(([name, text]) => [name, text ? text.split(",") : null])));

/** The values that the address asks for; null: all. */
export const chosenOf = (name: string): string[] | null => choices.value.get(name) ?? null;

/** Whether a row with these values passes the filter of that name. */
export function passes(name: string, ...values: string[]): boolean {
  const wanted = chosenOf(name);
  return !wanted || values.some((value) => wanted.includes(value));
}

/** The text that the search looks at: all properties, or those that the address names. */
export function searchText(properties: Record<string, string[]>): string {
  const wanted = chosenOf("searchproperty");
  let text = "";
  for (const name in properties) if (properties[name].length > 0 && (!wanted || wanted.includes(name))) text += `${properties[name].join(" ")} `;
  return text;
}

function toggle(facet: Omit<Facet, "present">, value: string, all: boolean): void {
  const chosen = new Set(chosenOf(facet.name) ?? (all ? facet.values : []));
  if (!chosen.delete(value)) chosen.add(value);
  const none = chosen.size === 0 || (all && chosen.size === facet.values.length);
  setQuery(facet.name, none ? "" : facet.values.filter((each) => chosen.has(each)).join(","));
}

/** A button that opens a list of checkboxes. */
function Menu({ facet, all = false }: { facet: Omit<Facet, "present">; all?: boolean }): JSX.Element {
  const chosen = chosenOf(facet.name);
  return (
    <Popup title={<>{facet.title}{chosen && ` (${chosen.length})`}</>}>
      <fieldset class="popup-list">
        <legend class="sr-only">{facet.title}</legend>
        {facet.values.map((value) => (
          <label class="check" key={value}>
            <input type="checkbox" checked={chosen ? chosen.includes(value) : all} onChange={() => toggle(facet, value, all)} />
            {labelOf(facet.name, value)}
          </label>
        ))}
      </fieldset>
    </Popup>
  );
}

interface ToolsProps {
  label: string;
  shown: number;
  total: number;
  facets?: Facet[];
  /** What the search can be limited to. */
  properties?: string[];
  children?: ComponentChildren;
}

/** Above a list: its search field and filters where there is something to filter, and what else belongs there. */
export function ListTools({ label, shown, total, facets = [], properties, children }: ToolsProps): JSX.Element | null {
  const narrowed = ["filter", "searchproperty", ...NARROWING].some((name) => chosenOf(name));
  const filters = total > FEW || narrowed;
  if (!filters && !children) return null;
  return (
    <div class="toolbar">
      {filters && <FilterBox label={label} shown={shown} total={total} />}
      {filters && <Facets facets={facets} properties={properties} />}
      {children}
    </div>
  );
}

/** The menus, and what is chosen as chips that can be removed. */
function Facets({ facets, properties = [] }: { facets: Facet[]; properties?: string[] }): JSX.Element {
  const useful = facets.filter(({ name, present }) => new Set(present).size > 1 || chosenOf(name));
  const chips = useful.flatMap((facet) => (chosenOf(facet.name) ?? []).map((value) => ({ facet, value })));
  return (
    <>
      {useful.map((facet) => <Menu key={facet.name} facet={facet} />)}
      {properties.length > 1 && <Menu facet={{ name: "searchproperty", title: "Search in", values: properties }} all />}
      {chips.length > 0 && (
        <span class="marks chips" role="group" aria-label="Active filters">
          {chips.map(({ facet, value }) => (
            <button key={`${facet.name} ${value}`} type="button" class="badge tag chip" title={`Remove the filter ${facet.title}: ${labelOf(facet.name, value)}`} onClick={() => removeChip(facet.name, value)}>
              {facet.title}: {labelOf(facet.name, value)} <Icon name="bad" /><span class="sr-only">(remove)</span>
            </button>
          ))}
          {chips.length > 1 && <button type="button" class="badge tag chip" onClick={clearFacets}>Remove all</button>}
        </span>
      )}
    </>
  );
}

function removeChip(name: string, value: string): void {
  setQuery(name, (chosenOf(name) ?? []).filter((each) => each !== value).join(","));
}

function clearFacets(): void {
  setQueries(Object.fromEntries(NARROWING.map((name) => [name, ""])));
}

/** An empty list because of a filter: names it and offers to drop it. */
export function NothingFound({ what, of }: { what: string; of: Scope }): JSX.Element {
  const search = location_.value.query.get("filter") ?? "";
  const narrowed = NARROWING.filter((name) => chosenOf(name)).map((name) => `${name} ${chosenOf(name)?.map((value) => labelOf(name, value)).join(" or ")}`);
  const only = search ? chosenOf("searchproperty") : null;
  const why = [search && `“${search}”${only ? ` in ${only.join(", ")}` : ""}`, ...narrowed].filter(Boolean);
  return (
    <Placeholder title={`No ${what}${thatYouMaySee(of)} match ${why.join(" and ")}`}>
      <Button onClick={() => setQueries({ filter: "", searchproperty: "", ...Object.fromEntries(NARROWING.map((name) => [name, ""])) })}>Clear the filter</Button>
    </Placeholder>
  );
}
