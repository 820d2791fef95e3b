// Search below a folder, in names and (within a budget of bytes) in values.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { errorText } from "../api";
import { asText, fromBase64 } from "../bytes";
import { matcher, wordsOf } from "../filter";
import { formatBytes, plural } from "../format";
import { Icon } from "../icons";
import { addressablePart, keyUrl, listBelow, listNames, valueSize } from "../kv";
import { call } from "../api";
import { keyPath } from "../paths";
import { location_, setQuery } from "../router";
import { type Column, DataTable } from "../table";
import { Button, Empty, Link, Loading, Notice } from "../ui";

const VALUES_BYTES_MAX = 16 * 1024 * 1024;
const VALUES_KEYS_MAX = 20_000;
const HITS_MAX = 100_000;
export const TYPING_PAUSE_MS = 200;

interface Hit {
  key: string;
  excerpt: string;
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
  const [hits, setHits] = useState<Hit[] | null>(null);
  const [note, setNote] = useState("");
  const [error, setError] = useState("");

  useEffect(() => {
    let stopped = false;
    setError("");
    setHits(null);
    const timer = setTimeout(() => {
      search(prefix, text, values).then(
        (found) => {
          if (stopped) return;
          setHits(found.hits);
          setNote(found.note);
        },
        (problem) => !stopped && setError(errorText(problem)),
      );
    }, TYPING_PAUSE_MS);
    return () => {
      stopped = true;
      clearTimeout(timer);
    };
  }, [prefix, text, values]);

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
      {children}
      {error && <Notice level="bad" title={error} />}
      {hits === null ? (
        !error && <Loading what="matching keys" />
      ) : (
        <>
          <div role="status">
            {hits.length > 0 && <h2>{plural(hits.length, "key")}</h2>}
            {note && <p class="hint">{note}</p>}
          </div>
          {hits.length > 0 ? <DataTable label="Matching keys" columns={columns} rows={hits} rowKey={({ key }) => key} /> : <Empty title={text === "" ? "There are no keys here" : `No key matches “${text}”`} />}
        </>
      )}
    </section>
  );
}

async function search(prefix: string, text: string, values: boolean): Promise<{ hits: Hit[]; note: string }> {
  const match = matcher(text);
  if (!values || text === "") {
    const names = await listNames(prefix);
    const hits = names.filter((key) => match({ text: key.slice(prefix.length) }));
    return { hits: hits.slice(0, HITS_MAX).map((key) => ({ key, excerpt: "" })), note: cut(hits.length) };
  }
  const { data } = await call<string[] | null>("GET", keyUrl(addressablePart(prefix)), { query: { keys: "", stale: "" }, accept: [404] });
  const count = data?.length ?? 0;
  if (count > VALUES_KEYS_MAX)
    return { hits: [], note: `There are ${count} keys here, too many to search in values: open a folder with fewer than ${VALUES_KEYS_MAX}.` };
  const hits: Hit[] = [];
  const words = wordsOf(text);
  let bytes = 0;
  let skipped = 0;
  for (const entry of await listBelow(prefix)) {
    const name = entry.Key.slice(prefix.length);
    bytes += valueSize(entry.Value);
    if (bytes > VALUES_BYTES_MAX) skipped++;
    const value = bytes > VALUES_BYTES_MAX ? "" : (asText(fromBase64(entry.Value)) ?? "");
    if (match({ text: `${name}\n${value}` })) hits.push({ key: entry.Key, excerpt: excerptOf(value, words) });
  }
  const budget = skipped > 0 ? `The values of ${plural(skipped, "key")} were not searched: the budget of ${formatBytes(VALUES_BYTES_MAX)} was used up.` : "";
  return { hits: hits.slice(0, HITS_MAX), note: `${cut(hits.length)}${budget}` };
}

/** What stands around the first of the words that a value has; "" if it has none. */
function excerptOf(value: string, words: string[]): string {
  const small = value.toLowerCase();
  const word = words.find((each) => small.includes(each));
  if (word === undefined) return "";
  const at = small.indexOf(word);
  return value.slice(Math.max(0, at - 20), at + word.length + 40);
}

const cut = (count: number) => (count > HITS_MAX ? `The first ${HITS_MAX} are shown. ` : "");
