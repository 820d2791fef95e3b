// The warning, before a change, about the values that it removes and that the history of keys will not hold.
import type { JSX } from "preact";
import { formatBytes, plural } from "../format";
import { KEPT_BYTES_MAX, historyKept, usePast } from "../history";
import { type Content, PAGE_SIZE, commonFolder, downloadExport, exportItems, valueSize } from "../kv";
import { Button, Notice } from "../ui";
import { useLate } from "../waiting";
import { KeyNames } from "./kv-diff";

/** A quarter of the default size of the history, which the web UI cannot ask for. Above that, a folder's changes are dropped first. */
const SAFE_BYTES = 4 * 1024 * 1024;
/** The servers' warning about a prefix that they do not record. A prefix with an escape in it is not captured. */
const EXCLUDED = /^(?:"([^"\\]*)")?.*exclude_prefixes/;

/** `lost`: what the change deletes or overwrites. With `forgets`, it has no Undo and erases their history. */
export function Unkept({ lost, forgets }: { lost: Content[]; forgets?: boolean }): JSX.Element | null {
  const one = lost.length === 1;
  const path = one ? lost[0].Key : commonFolder(lost.map(({ Key }) => Key));
  const past = usePast(path, { ...(!one && { recurse: "" }), facts: "", limit: 1 }, lost.length > 0 || undefined);
  const late = useLate();
  const excluded = (past?.warnings ?? []).flatMap((warning) => EXCLUDED.exec(warning)?.map((prefix = "") => prefix).slice(1) ?? []);
  const bytes = lost.reduce((sum, { Key, Value }) => sum + Key.length + valueSize(Value), 0);
  const reasonFor = ({ Key, Value }: Content) =>
    forgets ? "Forgetting removes all former values."
      : !historyKept.value ? "The servers keep no history of keys."
        : valueSize(Value) > KEPT_BYTES_MAX ? `The history keeps no value above ${formatBytes(KEPT_BYTES_MAX)}.`
          : excluded.some((prefix) => Key.startsWith(prefix)) ? "The history leaves out the keys of key_history.exclude_prefixes."
            : bytes > SAFE_BYTES && `The history may have no room for ${formatBytes(bytes)}.`;
  const unkept = lost.filter(reasonFor);
  if (unkept.length === 0) return past || !late || lost.length === 0 ? null : <p class="hint">It is not known yet whether the history records {one ? "this key" : "these keys"}.</p>;
  const what = one ? "the present value" : plural(unkept.length, "value");
  return (
    <Notice level="warn" title={`${forgets ? "Nothing" : "Only Undo"} can bring back ${what}`}>
      <p>{[...new Set(unkept.map(reasonFor))].join(" ")}{!forgets && " Undo is offered for your last eight changes, until you reload the page."}</p>
      {!one && unkept.length <= PAGE_SIZE && <KeyNames label="Values that the history will not hold" names={unkept.map(({ Key }) => Key)} />}
      <Button icon="down" kind="small" onClick={() => downloadExport(path, [exportItems(unkept)])}>Export {what}</Button>
    </Notice>
  );
}
