// A list of the overview. A long one shows its first lines, so that the next list stays in sight.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { formatNumber } from "../format";

const WHOLE_MAX = 7;
const FIRST_LINES = 3;

/** `urgent`: how many of the first lines matter most. More of those are shown. */
export function OverviewList({ title, kind, lines, urgent = 0 }: { title: string; kind: string; lines: JSX.Element[]; urgent?: number }): JSX.Element | null {
  const [open, setOpen] = useState(false);
  if (lines.length === 0) return null;
  const long = lines.length > WHOLE_MAX;
  return (
    <section aria-label={title}>
      <div class="list-head">
        <h2>{title}</h2>
        {long && <button type="button" class="button small" aria-expanded={open} onClick={() => setOpen(!open)}>{open ? "Show the first" : `Show all ${formatNumber(lines.length)}`}</button>}
      </div>
      <ul class={`causes ${kind}`}>{long && !open ? lines.slice(0, Math.min(urgent + FIRST_LINES, WHOLE_MAX)) : lines}</ul>
    </section>
  );
}
