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
  /** A track of a CSS grid; "minmax(0, 1fr)" when missing. */
  width?: string;
  /** The network addresses that the cell shows. A flexible column widens so that the longest fits on one line. */
  addresses?: (row: Row) => (string | undefined)[];
  numeric?: boolean;
  /** Not shown on narrow screens. */
  wideOnly?: boolean;
  /** The heading of the card on narrow screens. */
  main?: boolean;
}

const VIRTUAL_FROM = 150;
const OVERSCAN = 12;
/** The characters of a full IPv6 address with brackets and port. No column widens further for a longer host name. */
const ADDRESS_LENGTH_MAX = 47;
/** In rem: what addresses leave to the main column and to other flexible ones, and the gap between two columns. */
const MAIN_REM_MIN = 8;
const FLEXIBLE_REM_MIN = 5;
const GAP_REM = 1.1;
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
  const template = useMemo(() => gridTemplate(columns, rows), [columns, rows]);

  return (
    <div class={`table ${virtual ? "virtual" : ""} ${props.compact ? "compact" : "as-cards"}`} role="table" aria-label={label} aria-rowcount={sorted.length + 1} aria-colcount={columns.length}>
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

/**
 * The widths of the columns. Each row is a grid of its own, so the browser cannot fit a column to all its cells.
 * A column of addresses is as wide as the longest with a copy button, as far as the other columns leave room.
 */
function gridTemplate<Row>(columns: Column<Row>[], rows: Row[]): string {
  const tracks = columns.map(({ width = "minmax(0, 1fr)", addresses, main }) => {
    const [, least = width, flexible] = /minmax\((.+), (.+)\)/.exec(width) ?? [];
    let length = 0;
    if (addresses) for (const row of rows) for (const address of addresses(row)) length = Math.max(length, Math.min(address?.length ?? 0, ADDRESS_LENGTH_MAX));
    const keptRem = length ? 0 : Math.max(parseFloat(least), !flexible ? 0 : main ? MAIN_REM_MIN : FLEXIBLE_REM_MIN);
    return { width, leastRem: parseFloat(least), flexible, length, keptRem };
  });
  const takenRem = tracks.reduce((sum, { keptRem }) => sum + keptRem + GAP_REM, -GAP_REM);
  const totalLength = tracks.reduce((sum, { length }) => sum + length, 0);
  return tracks.map(({ width, leastRem, flexible, length }) => (
    length ? `minmax(clamp(${leastRem}rem, ${length}ch + 1.5rem, (100% - ${takenRem}rem) * ${length / totalLength}), ${flexible})` : width
  )).join(" ");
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

function cellClass<Row>({ addresses, numeric, wideOnly, main, title }: Column<Row>): string {
  return `cell ${addresses ? "address" : ""} ${numeric ? "numeric" : ""} ${wideOnly ? "wide-only" : ""} ${main ? "main" : ""} ${title ? "" : "bare"}`;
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
