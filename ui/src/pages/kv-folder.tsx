// A folder of keys: what is in it, and what can be done with what is in it.
import type { JSX } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { call } from "../api";
import { fromBase64 } from "../bytes";
import { formatBytes, formatNumber, formatWhen } from "../format";
import { useChanged } from "../changed";
import { counted, keysBelow, seesAll } from "../coverage";
import { useSubject } from "../dialog";
import { ListTools, NothingFound, passes } from "../facets";
import { matcher } from "../filter";
import { type Change, historyKept, useLatest, usePast, whenByWhom } from "../history";
import { Icon } from "../icons";
import { type RawEntry, addressablePart, continues, flagsName, isAddressable, keyUrl, pageRequest, valueSize } from "../kv";
import { type Live, useLive } from "../live";
import { createPath, folderPath, keyPath, paths } from "../paths";
import { visited } from "../places";
import { go, location_ } from "../router";
import { type Column, DataTable, compareText } from "../table";
import { useTyped } from "../typed";
import { Badge, Button, CopyButton, Link, PageHead } from "../ui";
import { Loading, None, Waiting } from "../waiting";
import { BulkDialog, type Selection } from "./kv-bulk";
import { Crumbs } from "./kv-crumbs";
import { DeletedButton, DeletedKeys } from "./kv-deleted";
import { ExportDialog } from "./kv-export";
import { FolderHistory, folderHistoryPath } from "./kv-folder-history";
import { NoHistory } from "./kv-history";
import { ImportDialog } from "./kv-import";
import { BookmarkButton, Places } from "./kv-places";
import { KeyPanel } from "./kv-key";
import { Pager } from "./kv-pager";
import { SearchBelow } from "./kv-search";
import { TreeButton } from "./kv-tree";
import { ReadableKeys } from "./limited";

interface Row {
  /** The whole key or prefix. */
  path: string;
  name: string;
  folder: boolean;
}

const DETAILS_AT_ONCE = 3;
/** Rows with long values are read again less often, so that a folder that changes all the time does not fill the line. */
const DETAILS_BYTES_PER_MS = 50;
const DETAILS_PAUSE_MAX_MS = 15_000;

/** The names directly below a prefix, of a list of whole keys. */
function grouped(keys: string[], prefix: string): string[] {
  const names = new Set<string>();
  for (const key of keys) {
    if (!key.startsWith(prefix)) continue;
    const slash = key.indexOf("/", prefix.length);
    names.add(slash < 0 ? key : key.slice(0, slash + 1));
  }
  return [...names];
}

function useNames(prefix: string, after: string): Live<string[]> {
  return useLive(...pageRequest(prefix, { keys: "", separator: prefix === "" || isAddressable(prefix) ? "/" : undefined }, after));
}

const titleOf = (prefix: string) => (prefix === "" ? "Key/Value" : (prefix.slice(0, -1).split("/").pop() ?? "") || "∅");

export function FolderPage(props: { dc: string; prefix: string }): JSX.Element {
  return historyKept.value && location_.value.query.get("view") === "history" ? <HistoryPage {...props} /> : <EntriesPage {...props} />;
}

function HistoryPage({ dc, prefix }: { dc: string; prefix: string }): JSX.Element {
  // The names are another list after each write below the folder.
  const version = useNames(prefix, "").data.value ?? null;
  return (
    <>
      <PageHead title={`History of ${prefix ? titleOf(prefix) : "all keys"}`} above={<Crumbs dc={dc} path={prefix} />}>
        <Link class="button plain" to={folderPath(dc, prefix)}>Back to the folder</Link>
      </PageHead>
      <FolderHistory dc={dc} prefix={prefix} version={version} />
    </>
  );
}

function EntriesPage({ dc, prefix }: { dc: string; prefix: string }): JSX.Element {
  const plain = prefix === "" || isAddressable(prefix);
  const query = location_.value.query;
  const after = query.get("after") ?? "";
  const names = useNames(prefix, after);
  const next = continues(names.next.value, prefix) ? names.next.value : "";
  const paged = after !== "" || next !== "";
  const onPage = paged ? " on this page" : "";
  const [selected, setSelected] = useState<Set<string>>(new Set());
  const [selection, ask] = useSubject<Selection>();
  const [importing, setImporting] = useTyped("importing", false);
  const [exported, setExported] = useState<string[] | null>(null);
  const details = useDetails(names.data.value);
  const filter = query.get("filter") ?? "";
  const kinds = query.get("kind") ?? "";
  const searching = query.get("below") === "1";
  const deleted = historyKept.value && query.get("deleted") === "1";

  const scope = keysBelow(prefix);
  const data = names.data.value;
  const there = data !== undefined;
  const missing = !there && names.status.value === 404;
  const version = data ?? (missing || undefined);
  const absent = missing && !paged;
  useEffect(() => {
    if (there) visited(prefix);
  }, [prefix, there]);
  const rows = useMemo<Row[]>(() => {
    const listed = (plain ? (data ?? []) : grouped(data ?? [], prefix))
      .filter((path) => path !== prefix)
      .map((path) => ({ path, name: path.slice(prefix.length), folder: path.endsWith("/") }));
    // A page keeps the servers' order, which goes on from page to page.
    return paged ? listed : listed.sort((a, b) => Number(b.folder) - Number(a.folder) || compareText(a.name, b.name));
  }, [data, prefix, paged]);
  const [visible, setVisible] = useState<Row[]>([]);
  // This only tells whether a history is kept.
  const past = usePast(prefix, { recurse: "", facts: "", limit: 1 }, historyKept.value ? there || missing || undefined : version);
  const latest = useLatest(past && !past.refusal ? visible.flatMap(({ path }) => details.get(path) ?? []) : []);
  const shown = useMemo(() => {
    const match = matcher(filter);
    return rows.filter((row) => match({ text: row.name }) && passes("kind", row.folder ? "folder" : "key"));
  }, [rows, filter, kinds]);
  // A row that a filter hides is not acted on.
  const chosen = useMemo(() => shown.filter(({ path }) => selected.has(path)), [shown, selected]);
  const isKey = data?.includes(prefix) ?? false;

  const toggle = (path: string) => {
    const next = new Set(selected);
    if (!next.delete(path)) next.add(path);
    setSelected(next);
  };

  const changed = useChanged(data ? rows : undefined, ({ path }) => path, ({ path }) => String(details.get(path)?.ModifyIndex ?? ""), details.version);
  const allShown = shown.length > 0 && shown.every(({ path }) => selected.has(path));
  const columns: Column<Row>[] = [
    {
      id: "select", title: "", width: "2.25rem",
      render: (row) => (
        <input type="checkbox" checked={selected.has(row.path)} onChange={() => toggle(row.path)} aria-label={`Select ${row.name}`} />
      ),
    },
    {
      id: "Key", title: "Name", width: "minmax(0, 5fr)", main: true, sort: (a, b) => compareText(a.name, b.name),
      render: (row) => (
        <Link class="row-link" data-row to={row.folder ? folderPath(dc, row.path) : keyPath(dc, row.path)} title={row.name}>
          <Icon name={row.folder ? "folder" : "key"} className={row.folder ? "folder" : ""} />
          <span class="ellipsis">{row.name === "/" ? "∅/" : row.name}</span>
          <span class="sr-only">{row.folder ? " (folder)" : ""}</span>
        </Link>
      ),
    },
    {
      id: "size", title: "Size", width: "6rem", numeric: true, wideOnly: true,
      render: (row) => details.get(row.path) && formatBytes(valueSize(details.get(row.path)?.Value ?? null)),
    },
    {
      id: "marks", title: "Lock, flags, value", width: "minmax(0, 3fr)",
      render: (row) => <Marks dc={dc} entry={details.get(row.path)} />,
    },
    ...(historyKept.value ? [changedColumn(latest)] : []),
    {
      id: "actions", title: "", width: "5rem",
      render: (row) => (
        <span class="row-actions">
          <CopyButton text={row.path} what={`the path of ${row.name}`} />
          <Button icon="trash" iconOnly kind="small" writes onClick={() => ask({ kind: "delete", base: prefix, paths: [row.path] })}>
            Delete {row.name}
          </Button>
        </span>
      ),
    },
  ];

  return (
    <>
      <PageHead
        title={titleOf(prefix)}
        above={<Crumbs dc={dc} path={prefix} />}
        count={data && counted(scope, rows.length, `entry${onPage}`, `entries${onPage}`)}
      >
        <Button icon="plus" kind="primary" writes id="create" onClick={() => go(createPath(dc, prefix))}>Create</Button>
        <Button icon="up" writes onClick={() => setImporting(true)}>Import</Button>
        <Button icon="down" onClick={() => setExported([prefix])} disabled={absent}>Export</Button>
        {prefix !== "" && (
          <>
            <BookmarkButton path={prefix} />
            <Button icon="move" writes onClick={() => ask({ kind: "move", base: prefix, paths: [prefix] })} disabled={absent}>Move</Button>
            <Button icon="copy" writes onClick={() => ask({ kind: "copy", base: prefix, paths: [prefix] })} disabled={absent}>Copy to</Button>
            <Button icon="trash" kind="danger" writes onClick={() => ask({ kind: "delete", base: prefix, paths: [prefix] })} disabled={absent}>Delete</Button>
          </>
        )}
      </PageHead>

      {isKey && (
        <section class="panel" aria-label="Value of this folder's key">
          <KeyPanel dc={dc} entryKey={prefix} folderToo />
        </section>
      )}

      <ListTools
        label={paged ? "Filter this page" : "Filter this folder"} shown={shown.length} total={rows.length}
        facets={[{ name: "kind", title: "Kind", values: ["folder", "key"], present: rows.map(({ folder }) => (folder ? "folder" : "key")) }]}
      >
        <TreeButton />
        <SearchBelow dc={dc} prefix={prefix} open={searching} />
        {historyKept.value && !searching && <><DeletedButton /><Link class="button plain" to={folderHistoryPath(dc, prefix)}>History</Link></>}
      </ListTools>

      {prefix === "" && !searching && !deleted && <Places dc={dc} />}
      {paged && !searching && !deleted && <Pager dc={dc} prefix={prefix} after={after} next={next} />}
      {searching ? null : deleted ? <DeletedKeys dc={dc} prefix={prefix} version={version} /> : data === undefined && !missing ? (
        <Waiting what="this folder" error={names.error.value} />
      ) : rows.length === 0 && paged ? (
        <None title="There are no entries on this page" what="entries on this page" of={scope} />
      ) : rows.length === 0 ? (
        <>
          <None
            title={prefix === "" ? "There are no keys yet" : isKey ? "There is nothing else in this folder" : `No key begins with ${prefix}`}
            what={`${isKey ? "other " : ""}keys${prefix && " here"}`} of={scope}
          >
            {prefix === "" ? (
              <p>Keys appear here as soon as somebody writes one, here or by a command: <code>pyconsul kv put greeting hello</code></p>
            ) : (
              !isKey && <Parent dc={dc} prefix={prefix} />
            )}
            <Button icon="plus" kind="primary" writes onClick={() => go(createPath(dc, prefix))}>Create a key {prefix && "here"}</Button>
          </None>
          <DeletedKeys dc={dc} prefix={prefix} version={version} quiet />
        </>
      ) : shown.length === 0 ? (
        <NothingFound what={`entries${onPage}`} of={scope} />
      ) : (
        <>
          <div class="selection" role="toolbar" aria-label="Selected entries">
            <label class="check">
              <input
                type="checkbox"
                checked={allShown}
                onChange={() => setSelected(allShown ? new Set() : new Set(shown.map(({ path }) => path)))}
              />
              {chosen.length > 0 ? `${formatNumber(chosen.length)} selected` : "Select all"}{onPage}
            </label>
            {chosen.length > 0 && (
              <>
                <Button icon="trash" kind="small" writes onClick={() => ask({ kind: "delete", base: prefix, paths: chosen.map(({ path }) => path) })}>Delete selected</Button>
                <Button icon="move" kind="small" writes onClick={() => ask({ kind: "move", base: prefix, paths: chosen.map(({ path }) => path) })}>Move selected</Button>
                <Button icon="copy" kind="small" writes onClick={() => ask({ kind: "copy", base: prefix, paths: chosen.map(({ path }) => path) })}>Copy selected</Button>
                <Button icon="down" kind="small" onClick={() => setExported(chosen.map(({ path }) => path))}>Export selected</Button>
              </>
            )}
          </div>
          <DataTable label={`Entries of ${prefix || "the root"}`} columns={columns} rows={shown} rowKey={({ path }) => path} onVisible={(seen) => { details.want(seen); setVisible(seen); }} compact changed={changed} />
          {paged && <Pager dc={dc} prefix={prefix} after={after} next={next} below />}
        </>
      )}

      {!searching && !deleted && rows.length === 0 && (there || missing || names.error.value) && <ReadableKeys dc={dc} prefix={prefix} />}
      <NoHistory dc={dc} asked={query.get("deleted") === "1" || query.get("view") === "history"} />
      {selection && <BulkDialog dc={dc} subject={selection} onStart={() => setSelected(new Set())} />}
      {exported && <ExportDialog base={prefix} paths={exported} onClose={() => setExported(null)} />}
      {importing && <ImportDialog prefix={prefix} onClose={() => setImporting(false)} />}
    </>
  );
}

function changedColumn(latest: (key: string) => Change | undefined): Column<Row> {
  return {
    id: "changed", title: "Changed", width: "minmax(0, 2.5fr)", wideOnly: true,
    render: ({ path }) => {
      const change = latest(path);
      return change?.After && <span class="ellipsis" title={whenByWhom(change)}>{whenByWhom(change)}</span>;
    },
  };
}

function Marks({ dc, entry }: { dc: string; entry?: RawEntry }): JSX.Element | null {
  if (!entry || (!entry.Session && !entry.Expires && entry.Flags === "0" && !previewOf(entry.Value))) return null;
  return (
    <span class="marks">
      {entry.Session && (
        <Link class="badge lock" to={`${paths.sessions(dc)}?filter=${entry.Session}`} title={`Locked by session ${entry.Session}`}>
          <Icon name="lock" /> locked
        </Link>
      )}
      {entry.Expires && <Badge>expires {formatWhen(entry.Expires, "2-digit")}</Badge>}
      {entry.Flags !== "0" && <Badge title={`Flags ${entry.Flags}`}>{flagsName(entry.Flags) ? `flags: ${flagsName(entry.Flags)}` : `flags ${entry.Flags}`}</Badge>}
      {!entry.Session && previewOf(entry.Value) && <code class="preview ellipsis">{previewOf(entry.Value)}</code>}
    </span>
  );
}

const PREVIEW_BYTES_MAX = 64;

/** A short value on one line; "" for all others. */
function previewOf(value: string | null): string {
  if (!value || valueSize(value) > PREVIEW_BYTES_MAX) return "";
  const text = new TextDecoder().decode(fromBase64(value));
  return /^[\x20-\x7e]+$/.test(text) ? text : "";
}

function Parent({ dc, prefix }: { dc: string; prefix: string }): JSX.Element | null {
  const [parent, setParent] = useState<string | null>(null);
  useEffect(() => {
    let stopped = false;
    void (async () => {
      let path = prefix;
      while (path !== "") {
        path = path.slice(0, path.slice(0, -1).lastIndexOf("/") + 1);
        const { status } = await call("GET", keyUrl(addressablePart(path)), { query: { keys: "", separator: "/", stale: "", "page-size": 1 }, accept: [404] });
        if (status !== 404) break;
      }
      if (!stopped) setParent(path);
    })().catch(() => undefined); // a banner says already that the agent is gone
    return () => {
      stopped = true;
    };
  }, [prefix]);
  if (parent === null) return <Loading what="the nearest folder" />;
  return <p>The nearest folder {seesAll(keysBelow("")) ? "that exists" : "that you may see"}: <Link to={folderPath(dc, parent)}>{parent || "the root"}</Link></p>;
}

/** Size, flags and lock of the rows on screen, read a few at a time, and again when the list is another object. */
function useDetails(list: unknown): { get: (path: string) => RawEntry | undefined; want: (rows: Row[]) => void; version: number } {
  const entries = useRef(new Map<string, RawEntry>());
  const [version, setVersion] = useState(0);
  const state = useRef({ wanted: [] as string[], running: 0, read: new Map<string, unknown>(), list, since: 0 });
  if (entries.current.size === 0) state.current.list = list;
  const alive = useRef(true);
  useEffect(() => {
    alive.current = true;
    return () => {
      alive.current = false;
    };
  }, []);

  const pump = () => {
    const own = state.current;
    while (alive.current && own.running < DETAILS_AT_ONCE) {
      const path = own.wanted.shift();
      if (path === undefined) return;
      if (own.read.get(path) === own.list) continue;
      own.read.set(path, own.list);
      own.running++;
      void call<RawEntry[]>("GET", keyUrl(path), { query: { stale: "" }, accept: [404] })
        .then(({ data, status }) => {
          if (!alive.current) return;
          if (status === 404) entries.current.delete(path);
          else entries.current.set(path, data[0]);
          setVersion((before) => before + 1);
        })
        .catch(() => own.read.delete(path)) // read again when the list changes; the banner tells what is wrong
        .finally(() => {
          own.running--;
          pump();
        });
    }
  };

  const last = useRef<Row[]>([]);
  const want = (rows: Row[]) => {
    last.current = rows;
    state.current.wanted = rows.filter(({ path, folder }) => !folder && isAddressable(path)).map(({ path }) => path);
    pump();
  };
  useEffect(() => {
    const bytes = last.current.reduce((sum, { path }) => sum + valueSize(entries.current.get(path)?.Value ?? null), 0);
    const due = state.current.since + Math.min(bytes / DETAILS_BYTES_PER_MS, DETAILS_PAUSE_MAX_MS);
    const timer = setTimeout(() => {
      state.current.list = list;
      state.current.since = Date.now();
      want(last.current);
    }, Math.max(0, due - Date.now()));
    return () => clearTimeout(timer);
  }, [list]);
  return { get: (path) => entries.current.get(path), want, version };
}
