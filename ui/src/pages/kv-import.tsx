// Import of an export: shows what is new, changed or the same before anything is written.
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { errorText } from "../api";
import { plural } from "../format";
import { fromBase64, textOf, toBase64 } from "../bytes";
import { type Difference, type Imported, type Progress, type RawEntry, compare, looksPlain, readExport, writeAll } from "../kv";
import { pagesOfKeys } from "../listing";
import { Dialog } from "../dialog";
import { toast } from "../toasts";
import { Button, Notice } from "../ui";
import { DiffText, readable } from "./kv-diff";

const NEW_SHOWN = 12;
const CHANGED_SHOWN = 100;

export function ImportDialog({ prefix, onClose }: { prefix: string; onClose: () => void }): JSX.Element {
  const [text, setText] = useState("");
  const [found, setFound] = useState<Difference[] | null>(null);
  const [error, setError] = useState("");
  const [overwrite, setOverwrite] = useState(false);
  const [twice, setTwice] = useState(0);
  const [plain, setPlain] = useState<Imported[]>([]);
  const [under, setUnder] = useState(false);
  const [progress, setProgress] = useState<Progress | null>(null);

  const [stopper] = useState(() => new AbortController());
  useEffect(() => () => stopper.abort(), []);

  const looks = useRef(0);
  const look = async (content: string, below: boolean) => {
    const own = ++looks.current;
    setError("");
    setFound(null);
    try {
      const all = readExport(content).map((item): [string, Imported] => [below ? prefix + item.key : item.key, item]);
      // A key that occurs twice counts as it is written last, as with `consul kv import`.
      const items = [...new Map(all)].map(([key, item]) => ({ ...item, key }));
      setTwice(all.length - items.length);
      setPlain(items.filter(looksPlain));
      const current = new Map<string, RawEntry>();
      for await (const [entries] of pagesOfKeys(items.map(({ key }) => key), stopper.signal)) {
        for (const entry of entries) current.set(entry.Key, entry);
      }
      if (own === looks.current) setFound(compare(items, current));
    } catch (problem) {
      if (own === looks.current) setError(errorText(problem));
    }
  };
  const read = (file: Uint8Array) => {
    try {
      const content = textOf(file);
      setText(content);
      void look(content, under);
    } catch (problem) {
      looks.current++;
      setText("");
      setFound(null);
      setError(errorText(problem));
    }
  };
  const chosen = (found ?? []).filter(({ kind }) => kind === "new" || (kind === "changed" && overwrite));
  const of = (kind: Difference["kind"]) => (found ?? []).filter((each) => each.kind === kind);
  const count = (kind: Difference["kind"]) => of(kind).length;

  const run = async () => {
    const { done, failed, broken } = await writeAll(
      chosen.map(({ item, current }) => [
        { verb: "cas", key: item.key, value: item.value, flags: item.flags, index: current?.ModifyIndex ?? 0 },
      ]),
      setProgress,
      stopper.signal,
    );
    if (done < chosen.length) toast(`Imported ${done - failed.length} of ${plural(chosen.length, "key")}`, "warn");
    if (broken) setError(broken);
    else if (failed.length > 0) setError(`${plural(failed.length, "key")} failed. ${failed[0].key}: ${failed[0].why}`);
    else if (done === chosen.length) {
      toast(`Imported ${plural(done, "key")}`);
      onClose();
    }
  };

  return (
    <Dialog title="Import keys" onClose={onClose} wide>
      <div class="dialog-body">
        <p>A file as <code>pyconsul kv export</code> or Export on this page writes it.</p>
        <label class="field">
          <span>File</span>
          <input
            type="file"
            accept=".json,application/json"
            onChange={(event) => {
              const file = event.currentTarget.files?.[0];
              if (file) void file.arrayBuffer().then((buffer) => read(new Uint8Array(buffer)));
            }}
          />
        </label>
        <label class="field">
          <span>or its text</span>
          <textarea rows={5} value={text} spellcheck={false} onInput={(event) => setText(event.currentTarget.value)} onBlur={() => text && void look(text, under)} />
        </label>
        {prefix !== "" && (
          <label class="check">
            <input type="checkbox" checked={under} onChange={(event) => { setUnder(event.currentTarget.checked); if (text) void look(text, event.currentTarget.checked); }} />
            Put the keys below {prefix}
          </label>
        )}
        {error && <Notice level="bad" title={error} />}
        {found && (
          <>
            <p role="status"><strong>{count("new")} new</strong>, {count("changed")} changed, {count("same")} the same.{twice > 0 && ` ${plural(twice, "entry", "entries")} of the file are repeated later in it, and the last counts.`}</p>
            {plain.length > 0 && (
              <Notice level="warn" title={`The value of ${plain[0].key}, "${toBase64(plain[0].value)}", is read as base64${plain.length > 1 ? `, and ${plain.length - 1} more like it` : ""}`}>
                If these are plain texts, encode them first.
              </Notice>
            )}
            {count("changed") > 0 && (
              <label class="check">
                <input type="checkbox" checked={overwrite} onChange={(event) => setOverwrite(event.currentTarget.checked)} />
                Overwrite the {plural(count("changed"), "key")} that differ
              </label>
            )}
            {count("changed") > 0 && (
              <section aria-label="Values that differ">
                {of("changed").slice(0, CHANGED_SHOWN).map((each) => <Changed key={each.item.key} {...each} />)}
                {count("changed") > CHANGED_SHOWN && <p class="hint">and {plural(count("changed") - CHANGED_SHOWN, "more", "more")}</p>}
              </section>
            )}
            {count("new") > 0 && (
              <ul class="sample">
                {of("new").slice(0, NEW_SHOWN).map(({ item }) => <li key={item.key}>new: <code class="break">{item.key}</code></li>)}
                {count("new") > NEW_SHOWN && <li>and {plural(count("new") - NEW_SHOWN, "more", "more")}</li>}
              </ul>
            )}
          </>
        )}
        {progress && <progress value={progress.done} max={progress.total} aria-label="Import" />}
      </div>
      <div class="dialog-actions">
        <Button onClick={onClose}>Cancel</Button>
        {found ? (
          <Button kind="primary" writes disabled={chosen.length === 0 || progress !== null} onClick={() => void run()}>Import {plural(chosen.length, "key")}</Button>
        ) : (
          <Button kind="primary" disabled={text === ""} onClick={() => void look(text, under)}>Check</Button>
        )}
      </div>
    </Dialog>
  );
}

/** What is stored against what the file has, to be unfolded. */
function Changed({ item, current }: Difference): JSX.Element {
  const [open, setOpen] = useState(false);
  return (
    <details onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <code class="break">{item.key}</code>
        {current?.Session && <span class="hint"> (locked by a session)</span>}
      </summary>
      {open && current && (
        <>
          {current.Flags !== item.flags && <p>Flags: {current.Flags} becomes {item.flags}</p>}
          <DiffText label={`Stored and new value of ${item.key}`} before={readable(fromBase64(current.Value))} after={readable(item.value)} />
        </>
      )}
    </details>
  );
}
