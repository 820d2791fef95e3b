// The table of every page: sortable, and as cards on narrow screens. Of a long one only the visible rows are rendered;
// their height is fixed, so their cards have the heading and the next two columns.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { location_, setQuery } from "./router";

export interface Column<Row> {
  id: string;
  title: string;
  render: (row: Row) => ComponentChildren;
  sort?: (a: Row, b: Row) => number;
  /** The first click on the heading sorts in descending order. */
  largestFirst?: boolean;
  /** A track of a CSS grid; "minmax(0, 1fr)" when missing. In a fitted table, a fixed width only keeps words whole. */
  width?: string;
  /** The cells show network addresses. The table is then fitted: the browser sizes its columns by their content. */
  address?: boolean;
  numeric?: boolean;
  /** Not shown on narrow screens. */
  wideOnly?: boolean;
  /** The heading of the card on narrow screens. */
  main?: boolean;
}

const VIRTUAL_FROM = 150;
const OVERSCAN = 12;
const IPV4_WITH_PORT_LENGTH = "255.255.255.255:65535".length;
const NARROW = window.matchMedia("(max-width: 720px)");

/** As people count: c2 before c10. */
export const compareText = new Intl.Collator("en", { numeric: true }).compare;

interface TableProps<Row> {
  label: string;
  columns: Column<Row>[];
  rows: Row[];
  rowKey: (row: Row) => string;
  /** "column:asc" when the address says nothing. "" keeps the order of `rows`. */
  defaultSort?: string;
  /** Several tables on a page must not share the parameter. */
  sortParameter?: string;
  onVisible?: (rows: Row[]) => void;
  /** On narrow screens a line per row instead of a card. */
  compact?: boolean;
  /** Keys of rows that light up once, because they are new or different. */
  changed?: ReadonlySet<string>;
}

export function DataTable<Row>(props: TableProps<Row>): JSX.Element {
  const { label, columns, rows, rowKey, defaultSort = "", sortParameter = "sort" } = props;
  const [sortId, direction] = (location_.value.query.get(sortParameter) || defaultSort).split(":");
  const sorted = useMemo(() => {
    const column = columns.find(({ id, sort }) => sort && id.toLowerCase() === sortId.toLowerCase());
    if (!column?.sort) return rows;
    const sign = direction === "desc" ? -1 : 1;
    const compare = column.sort;
    return [...rows].sort((a, b) => sign * compare(a, b));
  }, [rows, sortId, direction, columns.length]);
  const body = useRef<HTMLDivElement>(null);
  const narrow = useNarrow();
  const virtual = sorted.length > VIRTUAL_FROM;
  const rowHeight = !narrow ? 40 : props.compact ? 48 : 84;
  const [first, last] = useRange(body, virtual ? sorted.length : 0, rowHeight);
  const from = virtual ? first : 0;
  const shown = virtual ? sorted.slice(first, last) : sorted;
  const shownKey = shown.length > 0 ? `${rowKey(shown[0])} ${rowKey(shown[shown.length - 1])}` : "";
  useEffect(() => {
    if (!props.onVisible) return;
    const timer = setTimeout(() => props.onVisible?.(shown.slice(0, 200)), virtual ? 120 : 0);
    return () => clearTimeout(timer);
  }, [shownKey, sorted]);
  // A long table is never fitted: its columns would jump as rows come and go with scrolling.
  const fitted = !virtual && !narrow && columns.some(({ address }) => address);
  const template = fitted ? "subgrid" : columns.map(({ width }) => width ?? "minmax(0, 1fr)").join(" ");

  return (
    <div class={`table ${virtual ? "virtual" : fitted ? "fitted" : ""} ${props.compact ? "compact" : "as-cards"}`} style={{ "--columns": columns.length }} role="table" aria-label={label} aria-rowcount={sorted.length + 1} aria-colcount={columns.length}>
      <div role="rowgroup" class="table-head">
        <div role="row" class="table-row" style={{ gridTemplateColumns: template }} aria-rowindex={1}>
          {columns.map((column) => {
            const own = column.id.toLowerCase() === sortId.toLowerCase();
            return (
              <div key={column.id} role="columnheader" class={cellClass(column)} aria-sort={column.sort ? (own ? (direction === "desc" ? "descending" : "ascending") : "none") : undefined}>
                {column.sort ? (
                  <button type="button" class="sort" onClick={() => setQuery(sortParameter, `${column.id}:${(own ? direction !== "desc" : column.largestFirst) ? "desc" : "asc"}`)}>
                    {column.title}
                    <span aria-hidden="true">{own ? (direction === "desc" ? " ↓" : " ↑") : ""}</span>
                  </button>
                ) : (
                  <span class={column.title ? "" : "sr-only"}>{column.title || "Actions"}</span>
                )}
              </div>
            );
          })}
        </div>
      </div>
      <div role="rowgroup" class="table-body" ref={body} style={virtual ? { height: `${sorted.length * rowHeight}px` } : {}}>
        {shown.map((row, at) => (
          <div
            key={rowKey(row)}
            role="row"
            class={`table-row ${props.changed?.has(rowKey(row)) ? "changed" : ""}`}
            aria-rowindex={from + at + 2}
            onClick={openRow}
            onAuxClick={openRow}
            style={{ gridTemplateColumns: template, ...(virtual ? { top: `${(from + at) * rowHeight}px`, height: `${rowHeight}px` } : {}) }}
          >
            {columns.map((column) => (
              <div key={column.id} role="cell" class={cellClass(column)} data-label={column.title}>
                {column.render(row)}
              </div>
            ))}
          </div>
        ))}
      </div>
    </div>
  );
}

/** An address in a cell. Only one that is longer than any of IPv4 may wrap, so that it cannot crowd out the names. */
export function Address({ text }: { text: string }): JSX.Element {
  return <span class={text.length > IPV4_WITH_PORT_LENGTH ? "long-address" : "short-address"}>{text}</span>;
}

/** A click beside the links and buttons of a row, and not in their own cells, is one on its main link. */
function openRow(event: MouseEvent & { currentTarget: HTMLElement }): void {
  const link = event.currentTarget.querySelector<HTMLAnchorElement>("a.row-link");
  if (!link || event.button > 1 || (event.target as Element).closest("a, button, input, label, summary, .bare")) return;
  if (window.getSelection()?.isCollapsed === false) return; // text of the row was marked
  const { button, ctrlKey, metaKey, shiftKey, altKey } = event;
  if (button === 1) window.open(link.href, "_blank", "noopener");
  else link.dispatchEvent(new MouseEvent("click", { bubbles: true, cancelable: true, ctrlKey, metaKey, shiftKey, altKey }));
}

function cellClass<Row>({ address, width, numeric, wideOnly, main, title }: Column<Row>): string {
  return `cell ${address ? "address" : ""} ${width?.endsWith("em") ? "fixed" : ""} ${numeric ? "numeric" : ""} ${wideOnly ? "wide-only" : ""} ${main ? "main" : ""} ${title ? "" : "bare"}`;
}

function useNarrow(): boolean {
  const [narrow, setNarrow] = useState(NARROW.matches);
  useEffect(() => {
    const update = () => setNarrow(NARROW.matches);
    NARROW.addEventListener("change", update);
    return () => NARROW.removeEventListener("change", update);
  }, []);
  return narrow;
}

/** Which rows of a long list are near the window; follows scrolling of the page. */
function useRange(body: { current: HTMLElement | null }, count: number, rowHeight: number): [number, number] {
  const [range, setRange] = useState<[number, number]>([0, 60]);
  useLayoutEffect(() => {
    if (count === 0) return;
    const update = () => {
      const top = body.current?.getBoundingClientRect().top ?? 0;
      const first = Math.max(0, Math.floor(-top / rowHeight) - OVERSCAN);
      const last = Math.min(count, Math.ceil((window.innerHeight - top) / rowHeight) + OVERSCAN);
      setRange((old) => (old[0] === first && old[1] === last ? old : [first, Math.max(first, last)]));
    };
    update();
    window.addEventListener("scroll", update, { passive: true });
    window.addEventListener("resize", update);
    return () => {
      window.removeEventListener("scroll", update);
      window.removeEventListener("resize", update);
    };
  }, [count, rowHeight]);
  return range;
}
