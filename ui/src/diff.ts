// Which lines two texts share: Myers' shortest edit script, bounded so that very different texts stay fast.

export interface DiffLine {
  kind: "same" | "gone" | "new";
  text: string;
  /** Line numbers, from 1; 0 where the side has no such line. */
  left: number;
  right: number;
}

/** The search takes time and memory by the square of the number of lines that differ. */
const EDITS_MAX = 3000;

export function diffLines(left: string, right: string): DiffLine[] {
  const a = left.split("\n");
  const b = right.split("\n");
  let start = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start++;
  let end = 0;
  while (end < a.length - start && end < b.length - start && a[a.length - 1 - end] === b[b.length - 1 - end]) end++;
  const lines: DiffLine[] = [];
  let i = 0;
  let j = 0;
  const keep = (upTo: number) => {
    while (i < upTo) lines.push({ kind: "same", text: a[i], left: ++i, right: ++j });
  };
  const gone = () => lines.push({ kind: "gone", text: a[i], left: ++i, right: 0 });
  const fresh = () => lines.push({ kind: "new", text: b[j], left: 0, right: ++j });
  keep(start);
  for (const [isNew, sameUpTo] of shortestEdits(a.slice(start, a.length - end), b.slice(start, b.length - end)) ?? []) {
    (isNew ? fresh : gone)();
    keep(start + sameUpTo);
  }
  while (i < a.length - end) gone();
  while (j < b.length - end) fresh();
  keep(a.length);
  return lines;
}

/** Whether the search was given up, and everything between the first and the last difference is marked. */
export function isRough(lines: DiffLine[]): boolean {
  const [gone, added] = ["gone", "new"].map((wanted) => lines.filter(({ kind }) => kind === wanted).length);
  return gone > 1 && added > 1 && gone + added > EDITS_MAX;
}

/** Each edit adds a line of `b` or drops one of `a`. The lines of `a` after it are shared, up to `sameUpTo`. The first lines differ. */
function shortestEdits(a: string[], b: string[]): [isNew: boolean, sameUpTo: number][] | undefined {
  // reach[edits][dropped]: how far into `a` one gets with so many edits, of which `dropped` drop a line.
  const reach = [new Int32Array(1)];
  const endsWithNew = (edits: number, dropped: number) => dropped === 0 || (dropped < edits && reach[edits - 1][dropped - 1] < reach[edits - 1][dropped]);
  for (let edits = 1; edits <= EDITS_MAX && a.length > 0 && b.length > 0; edits++) {
    const row = (reach[edits] = new Int32Array(edits + 1));
    for (let dropped = 0; dropped <= edits; dropped++) {
      let x = endsWithNew(edits, dropped) ? reach[edits - 1][dropped] : reach[edits - 1][dropped - 1] + 1;
      let y = x + edits - 2 * dropped;
      for (; x < a.length && y < b.length && a[x] === b[y]; y++) x++;
      row[dropped] = x;
      if (x !== a.length || y !== b.length) continue;
      const script: [boolean, number][] = [];
      for (; edits > 0; edits--) {
        const isNew = endsWithNew(edits, dropped);
        script.push([isNew, reach[edits][dropped]]);
        if (!isNew) dropped--;
      }
      return script.reverse();
    }
  }
  return undefined;
}
