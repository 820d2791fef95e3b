// Two values against each other, line by line, and lists of keys that differ.
import type { JSX } from "preact";
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { asText, fromBase64, hexDump } from "../bytes";
import { type DiffLine, diffLines, isRough } from "../diff";
import type { Content, RawEntry } from "../kv";

/** The text of a value; a hex dump of all of it if it is no text. */
export const readable = (bytes: Uint8Array) => asText(bytes) ?? hexDump(bytes, Infinity);

const MARKS = { same: " ", gone: "−", new: "+" } as const;
/** A shorter comparison is in sight as a whole. */
const LINES_IN_SIGHT = 15;
const ABOVE_FIRST_PX = 48;
const UNFOLDABLE_MAX = 100;

interface DiffProps {
  label: string;
  before: string;
  after: string;
  /** Only that many lines beside each change are shown. */
  around?: number;
  /** What the other side shows. */
  without?: "gone" | "new";
}

/** Consecutive lines of one kind. Each such run is drawn as one element, so that long values stay fast. */
function runsOf(lines: DiffLine[]): { kind: DiffLine["kind"]; texts: string[] }[] {
  const runs: ReturnType<typeof runsOf> = [];
  for (const { kind, text } of lines) {
    if (runs[runs.length - 1]?.kind !== kind) runs.push({ kind, texts: [] });
    runs[runs.length - 1].texts.push(`${MARKS[kind]} ${text}\n`);
  }
  return runs;
}

/** It opens at the first difference. */
export function DiffText({ label, before, after, around = Infinity, without }: DiffProps): JSX.Element {
  const pane = useRef<HTMLPreElement>(null);
  const lines = useMemo(() => diffLines(before, after), [before, after]);
  const runs = useMemo(() => runsOf(lines), [lines]);
  useLayoutEffect(() => {
    const first = pane.current?.querySelector(".diff-gone, .diff-new");
    if (first) pane.current?.scrollBy(0, first.getBoundingClientRect().top - pane.current.getBoundingClientRect().top - ABOVE_FIRST_PX);
  }, [runs]);
  const places = runs.filter(({ kind }, at) => kind !== "same" && (runs[at - 1]?.kind ?? "same") === "same").length;
  const isLong = around === Infinity && runs.reduce((sum, { texts }) => sum + texts.length, 0) > LINES_IN_SIGHT;
  return (
    <>
      <pre class="code diff wrap" tabIndex={0} aria-label={label} ref={pane}>
        {runs.map(({ kind, texts }, at) => {
          const isNear = (line: number) => around === Infinity || (at > 0 && line < around) || (at < runs.length - 1 && line >= texts.length - around);
          if (kind === "same") return <span>{texts.filter((_, line) => isNear(line)).join("")}</span>;
          // What the other side shows is an empty element here, so that both sides open at the same line.
          return <span class={`diff-${kind}`}>{kind !== without && <><span class="sr-only">{kind === "gone" ? "removed: " : "added: "}</span>{texts.join("")}</>}</span>;
        })}
      </pre>
      {isRough(lines) && <p class="hint">Too many lines differ to compare them one by one, so unchanged lines may be marked too.</p>}
      {isLong && places > 1 && <p class="hint">There are differences in {places} places. Scroll to see all.</p>}
    </>
  );
}

export interface KeyChange {
  /** Undefined: there was no such key. */
  before?: Content & Partial<RawEntry>;
  after: Content & Partial<RawEntry>;
  /** The key is deleted, and `after` only names it. */
  deletes?: boolean;
}

/** All that differs between two versions of a key: its flags and its value. */
export function ContentDiff({ label, before, after }: KeyChange & { label: string }): JSX.Element {
  const [old, now] = useMemo(() => [before, after].map((each) => readable(fromBase64(each?.Value))), [before?.Value, after.Value]);
  const flags = before?.Flags ?? "0";
  return (
    <>
      {flags !== after.Flags && <p>Flags: {flags} becomes {after.Flags}</p>}
      {before && old === now && <p class="hint">The value is the same.</p>}
      <DiffText label={label} before={old} after={now} without={before ? undefined : "gone"} />
    </>
  );
}

/** Names every key. The first of them unfold to show what differs. */
export function KeyChanges({ label, changes }: { label: string; changes: KeyChange[] }): JSX.Element {
  return (
    <section aria-label={label}>
      {changes.slice(0, UNFOLDABLE_MAX).map((each) => <Unfolding key={each.after.Key} {...each} />)}
      {changes.length > UNFOLDABLE_MAX && <KeyNames label="Further keys" names={changes.slice(UNFOLDABLE_MAX).map(({ after }) => after.Key)} />}
    </section>
  );
}

function Unfolding({ before, after, deletes }: KeyChange): JSX.Element {
  const [open, setOpen] = useState(false);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <code class="break">{after.Key}</code>
        <span class="hint">{!before && " (added)"}{deletes && " (deleted)"}{(before?.Session || after.Session) && " (locked by a session)"}</span>
      </summary>
      {open && <ContentDiff label={`Old and new value of ${after.Key}`} before={before} after={after} />}
    </details>
  );
}

/** Any number of names in a box that scrolls. */
export function KeyNames({ label, names }: { label: string; names: string[] }): JSX.Element {
  return <pre class="code wrap names" tabIndex={0} aria-label={label}>{names.join("\n")}</pre>;
}
