// Import of an export: shows what is new, changed or the same before anything is written.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useAction } from "../action";
import { textOf, toBase64 } from "../bytes";
import { keysBelow, seesAll } from "../coverage";
import { FormDialog } from "../dialog";
import { outdated } from "../failures";
import { plural } from "../format";
import { startJob } from "../jobs";
import { type Content, type Imported, commonFolder, isSame, looksPlain, nameProblem, readExport } from "../kv";
import { pagesOfKeys } from "../listing";
import { type Step, keyOf, lostBy } from "../steps";
import { useTyped } from "../typed";
import { Notice } from "../ui";
import { KeyChanges, KeyNames } from "./kv-diff";
import { Unkept } from "./kv-unkept";

type Entry = Step & { kind: "write" };

/** Where the keys of a file go: below `folder`, and if it `replaces`, without the folder that all of them share in the file. */
interface Place {
  folder: string;
  replaces: boolean;
}

const AS_NAMED: Place = { folder: "", replaces: false };

/** What an import of `text` to `place` would do. */
interface Preview {
  text: string;
  place: Place;
  /** The folder that all keys of the file are in. */
  common: string;
  added: Entry[];
  changed: Entry[];
  same: Entry[];
  /** How many entries of the file are repeated later in it. */
  repeated: number;
  plain: Imported[];
}

const isNeedless = (target: Content, stored: Content) => !stored.Expires && isSame(stored, target);

async function previewOf(text: string, place: Place, signal: AbortSignal): Promise<Preview> {
  const { folder } = place;
  if (nameProblem(folder)) throw new Error(`Keys cannot be put below ${folder}. ${nameProblem(folder)}`);
  const read = readExport(text);
  const common = commonFolder(read.map(({ key }) => key));
  const all = read.map((item) => ({ ...item, key: folder + item.key.slice(place.replaces ? common.length : 0) }));
  // A key that occurs twice counts as it is written last, as with `consul kv import`.
  const items = new Map(all.map((item) => [item.key, item]));
  const entries = new Map([...items].map(([Key, { value, flags }]): [string, Entry] => [Key, { kind: "write", target: { Key, Value: toBase64(value), Flags: flags } }]));
  for await (const [stored] of pagesOfKeys([...items.keys()], signal)) {
    for (const each of stored) (entries.get(each.Key) as Entry).replaces = each;
  }
  const { added = [], changed = [], same = [] } = Object.groupBy(entries.values(), ({ target, replaces }) => (!replaces ? "added" : isNeedless(target, replaces) ? "same" : "changed"));
  return { text, place, common, added, changed, same, repeated: all.length - items.size, plain: [...items.values()].filter(looksPlain) };
}

/** Whether the keys that the import will not write still have the file's values. */
async function areStillSame(same: Entry[], signal: AbortSignal): Promise<boolean> {
  const wanted = new Map(same.map(({ target }) => [target.Key, target]));
  for await (const [stored] of pagesOfKeys([...wanted.keys()], signal)) {
    for (const each of stored) if (isNeedless(wanted.get(each.Key) as Content, each)) wanted.delete(each.Key);
  }
  return wanted.size === 0;
}

export function ImportDialog({ prefix, onClose }: { prefix: string; onClose: () => void }): JSX.Element {
  const [text, setText] = useTyped("import", "");
  const [place, setPlace] = useTyped("import to", AS_NAMED);
  const close = () => {
    setText("");
    setPlace(AS_NAMED);
    onClose();
  };
  const [checked, setChecked] = useState<Preview>();
  const [overwrite, setOverwrite] = useState(false);
  const action = useAction();
  const [stopper] = useState(() => new AbortController());
  useEffect(() => () => stopper.abort(), []);

  // A preview counts only for the text and the place that it was made of.
  const preview = checked?.text === text && checked.place === place ? checked : undefined;
  const steps = preview ? [...preview.added, ...(overwrite ? preview.changed : [])] : [];
  /** The action that makes a preview. It writes nothing. */
  const checking = (read: () => string | Promise<string>, to = place) => ({
    check: async () => {
      setOverwrite(false);
      try {
        setChecked(await previewOf(await read(), to, stopper.signal));
      } catch (error) {
        if (!stopper.signal.aborted) throw error;
      }
    },
    run: () => undefined,
  });
  const load = async (file: File) => {
    setText("");
    const content = textOf(new Uint8Array(await file.arrayBuffer()));
    setText(content);
    return content;
  };
  const choose = (to: Place) => {
    setPlace(to);
    if (text) action.start(checking(() => text, to));
  };
  const check = async () => {
    if (await areStillSame(preview?.same ?? [], stopper.signal)) return;
    await checking(() => text).check();
    throw new Error(`${outdated("keys that had the file's values were changed").message} This is the new preview.`);
  };
  const run = async () => {
    await startJob({ verb: "Import", past: "Imported", steps, success: `Imported ${plural(steps.length, "key")}`, onSuccess: close });
    setChecked(undefined); // After a failure, the text stays, and needs a new preview.
  };

  return (
    <FormDialog
      wide title="Import keys" onClose={close} action={action}
      {...(preview
        ? { submit: `Import ${plural(steps.length, "key")}`, writes: true, disabled: steps.length === 0, check, run }
        : { submit: "Check", disabled: text === "", ...checking(() => text) })}
    >
      <p>A file as <code>pyconsul kv export</code> or Export on this page writes it.</p>
      <label class="field">
        <span>File</span>
        <input
          type="file"
          accept=".json,application/json"
          onChange={(event) => {
            const file = event.currentTarget.files?.[0];
            if (file) action.start(checking(() => load(file)));
          }}
        />
      </label>
      <label class="field">
        <span>or its text</span>
        <textarea rows={5} value={text} spellcheck={false} onInput={(event) => setText(event.currentTarget.value)} />
      </label>
      {prefix !== "" && (
        <label class="check">
          <input type="checkbox" checked={place.folder !== ""} onChange={(event) => choose(event.currentTarget.checked ? { ...place, folder: prefix } : AS_NAMED)} />
          <span class="break">Put the keys below {prefix}</span>
        </label>
      )}
      {place.folder !== "" && (place.replaces || checked?.common) && (
        <label class="check">
          <input type="checkbox" checked={place.replaces} onChange={(event) => choose({ ...place, replaces: event.currentTarget.checked })} />
          <span class="break">In place of the file's folder {checked?.common}</span>
        </label>
      )}
      {preview && <Differences {...preview} overwrite={overwrite} onOverwrite={setOverwrite} />}
    </FormDialog>
  );
}

function Differences({ added, changed, same, repeated, plain, overwrite, onOverwrite }: Preview & { overwrite: boolean; onOverwrite: (overwrite: boolean) => void }): JSX.Element {
  const expiring = changed.filter(({ replaces }) => replaces?.Expires).length;
  return (
    <>
      <p role="status">
        <strong>{added.length} new</strong>, {changed.length} changed, {same.length} the same.
        {added.length > 0 && seesAll(keysBelow(commonFolder(added.map(keyOf)))) === false && " Keys that you may not see count as new."}
        {repeated > 0 && ` ${plural(repeated, "entry of the file is", "entries of the file are")} repeated later in it, and the last counts.`}
      </p>
      {plain.length > 0 && (
        <Notice level="warn" title={`The value of ${plain[0].key}, "${toBase64(plain[0].value)}", is read as base64${plain.length > 1 ? `, and ${plain.length - 1} more like it` : ""}`}>
          If these are plain texts, encode them first.
        </Notice>
      )}
      {changed.length > 0 && (
        <>
          <label class="check">
            <input type="checkbox" checked={overwrite} onChange={(event) => onOverwrite(event.currentTarget.checked)} />
            Overwrite the {plural(changed.length, "key that differs", "keys that differ")}
          </label>
          {expiring > 0 && <Notice level="warn" title={`${plural(expiring, "of them has", "of them have")} a TTL, and will stay for ever if overwritten.`} />}
          {overwrite && <Unkept lost={lostBy(changed)} />}
          <KeyChanges label="Values that differ" changes={changed.map(({ target, replaces }) => ({ before: replaces, after: target }))} />
        </>
      )}
      {added.length > 0 && <KeyNames label="New keys" names={added.map(({ target }) => `new: ${target.Key}`)} />}
    </>
  );
}
