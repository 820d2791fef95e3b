// Search below a folder, in names and in values: in the first pages as one types, in all of them on request.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { fromBase64 } from "../bytes";
import { keysBelow } from "../coverage";
import { failureText } from "../failures";
import { matcher, wordsOf } from "../filter";
import { formatNumber, plural } from "../format";
import { Icon } from "../icons";
import { type RawEntry, valueSize } from "../kv";
import { readPage } from "../listing";
import { keyPath } from "../paths";
import { tokenUnknown } from "../permissions";
import { location_, setQuery } from "../router";
import { type Column, DataTable } from "../table";
import { Button, Link, Notice } from "../ui";
import { Loading, None } from "../waiting";

/** What is searched without being asked for more. */
const FIRST_KEYS = 10_000;
const FIRST_BYTES = 16 * 1024 * 1024;
/** Of servers without pages, which send all values at once. */
const VALUES_KEYS_MAX = 20_000;
const HITS_MAX = 100_000;
export const TYPING_PAUSE_MS = 200;

interface Hit {
  key: string;
  excerpt: string;
}

interface Result {
  hits: Hit[];
  /** How many keys were looked at. */
  searched: number;
  /** There are others. */
  more: boolean;
  running: boolean;
}

export function SearchBelow({ dc, prefix, open }: { dc: string; prefix: string; open: boolean }): JSX.Element {
  return (
    <>
      <Button icon="search" pressed={open} onClick={() => setQuery("below", open ? "" : "1")}>
        {open ? "Back to the folder" : "Search below"}
      </Button>
      {open && <SearchPanel dc={dc} prefix={prefix} />}
    </>
  );
}

interface PanelProps {
  dc: string;
  prefix: string;
  /** What else was found: it stands before the keys, which can be many. */
  children?: ComponentChildren;
}

export function SearchPanel({ dc, prefix, children }: PanelProps): JSX.Element {
  const text = location_.value.query.get("q") ?? "";
  const values = location_.value.query.get("values") === "1";
  const [result, setResult] = useState<Result | null>(null);
  const [error, setError] = useState("");
  // Another object for each request to search all keys.
  const [asked, setAsked] = useState<{ text: string; values: boolean }>();
  const all = asked?.text === text && asked.values === values && asked;
  const stopper = useMemo(() => new AbortController(), [prefix, text, values, all]);

  useEffect(() => {
    setError("");
    if (!all) {
      setResult(null);
      setAsked(undefined);
    }
    const timer = setTimeout(() => {
      search(prefix, text, values, !!all, setResult, stopper.signal).catch((problem) => {
        if (stopper.signal.aborted) return;
        setError(failureText(problem));
        stop();
      });
    }, TYPING_PAUSE_MS);
    return () => {
      stopper.abort();
      clearTimeout(timer);
    };
  }, [stopper]);
  const stop = () => {
    stopper.abort();
    setResult((last) => last && { ...last, running: false });
  };

  const excluded = wordsOf(text, true);
  const columns: Column<Hit>[] = [
    {
      id: "Key", title: "Key", main: true, width: "minmax(0, 3fr)",
      render: ({ key }) => (
        <Link class="row-link" data-row to={keyPath(dc, key)} title={key}>
          <Icon name="key" />
          <span class="ellipsis">{key.slice(prefix.length) || key}</span>
        </Link>
      ),
    },
    { id: "excerpt", title: "In the value", width: "minmax(0, 2fr)", render: ({ excerpt }) => excerpt && <code class="ellipsis preview">{excerpt}</code> },
  ];

  return (
    <section class="search-panel" aria-label="Search below this folder">
      <div class="search-row">
        <input
          type="search"
          autoFocus
          aria-label={prefix ? `Search all keys below ${prefix}` : "Search all keys"}
          placeholder={children === undefined ? "Parts of a key" : "A name, tag, ID or address"}
          value={text}
          spellcheck={false}
          onInput={(event) => setQuery("q", event.currentTarget.value)}
        />
        <label class="check">
          <input type="checkbox" checked={values} onChange={(event) => setQuery("values", event.currentTarget.checked ? "1" : "")} />
          in values too
        </label>
      </div>
      {excluded.length > 0 && <p class="hint">A minus leaves out what contains “{excluded[0]}”. To find the minus too, use quotes: <code class="break">"-{excluded[0]}"</code></p>}
      {children}
      {error && <Notice level="bad" title={error} />}
      {tokenUnknown.value ? null : result === null ? (
        !error && <Loading what="matching keys" />
      ) : (
        <>
          <div role="status" aria-busy={result.running}>
            {result.hits.length > 0 && <h2>{plural(result.hits.length, "key")}</h2>}
            {result.more && <p class="hint">Only the first {plural(result.searched, "key")} were searched{result.running ? " so far" : text && ", and names that begin with the text"}.</p>}
          </div>
          {result.more && result.hits.length < HITS_MAX && (
            <p><Button onClick={result.running ? stop : () => setAsked({ text, values })}>{result.running ? "Stop" : "Search all keys"}</Button></p>
          )}
          {result.hits.length > 0
            ? <DataTable label="Matching keys" columns={columns} rows={result.hits} rowKey={({ key }) => key} />
            : (
              <None
                title={text === "" ? "There are no keys here" : `${result.more ? "None of these keys" : "No key"} matches “${text}”`}
                what={text === "" ? "keys here" : `matching keys${result.more ? " among these" : ""}`} of={keysBelow(prefix)}
              />
            )}
        </>
      )}
    </section>
  );
}

async function search(prefix: string, text: string, values: boolean, all: boolean, report: (result: Result) => void, signal: AbortSignal): Promise<void> {
  const match = matcher(text);
  const words = wordsOf(text);
  const inValues = values && text !== "";
  if (inValues) {
    const [{ length }] = await readPage(prefix, { keys: "", "page-size": 1 }, "", signal);
    if (length > VALUES_KEYS_MAX) throw new Error(`There are ${formatNumber(length)} keys here, too many to search in values: open a folder with fewer than ${formatNumber(VALUES_KEYS_MAX)}.`);
  }
  // The folder's own name would match in every key, so it counts only if a path was typed.
  const skipped = text.includes("/") ? 0 : prefix.length;
  const lenient = new TextDecoder();
  const hits = new Map<string, Hit>();
  for (let after = "", searched = 0, bytes = 0, running = true; running; ) {
    const [items, next] = await readPage<RawEntry | string>(prefix, { [inValues ? "recurse" : "keys"]: "" }, after, signal);
    let more = next !== "";
    // A name that was typed is found however far down it is.
    if (more && text && !after) for (const key of (await readPage<string>(text.startsWith(prefix) ? text : prefix + text, { keys: "" }, "", signal))[0]) hits.set(key, { key, excerpt: "" });
    for (const item of items) {
      if (hits.size >= HITS_MAX) {
        more = true;
        break;
      }
      const { Key: key, Value } = typeof item === "string" ? { Key: item, Value: null } : item;
      // A binary value may have text between its other bytes.
      const value = lenient.decode(fromBase64(Value));
      if (match({ text: `${key.slice(skipped)}\n${value}` })) hits.set(key, { key, excerpt: excerptOf(value, words) });
      bytes += valueSize(Value);
      searched++;
    }
    after = next;
    running = more && hits.size < HITS_MAX && (all || (text !== "" && searched < FIRST_KEYS && bytes < FIRST_BYTES));
    if (all || !running) report({ hits: [...hits.values()], searched, more, running });
  }
}

/** What stands around the first of the words that a value has; "" if it has none. */
function excerptOf(value: string, words: string[]): string {
  const small = value.toLowerCase();
  const word = words.find((each) => small.includes(each));
  if (word === undefined) return "";
  const at = small.indexOf(word);
  return value.slice(Math.max(0, at - 20), at + word.length + 40);
}
