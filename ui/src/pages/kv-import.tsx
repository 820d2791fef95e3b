// Import of an export: shows what is new, changed or the same before anything is written.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useAction } from "../action";
import { partly } from "../api";
import { textOf, toBase64 } from "../bytes";
import { FormDialog } from "../dialog";
import { plural } from "../format";
import { startJob } from "../jobs";
import { type Imported, isSame, looksPlain, nameProblem, readExport } from "../kv";
import { pagesOfKeys } from "../listing";
import { type Step, lostBy } from "../steps";
import { useTyped } from "../typed";
import { Notice } from "../ui";
import { KeyChanges, KeyNames } from "./kv-diff";
import { Unkept } from "./kv-unkept";

type Entry = Step & { kind: "write" };

/** What an import of `text` below `folder` would do. */
interface Preview {
  text: string;
  folder: string;
  added: Entry[];
  changed: Entry[];
  same: number;
  /** How many entries of the file are repeated later in it. */
  repeated: number;
  plain: Imported[];
}

async function previewOf(text: string, folder: string, signal: AbortSignal): Promise<Preview> {
  if (nameProblem(folder)) throw new Error(`Keys cannot be put below ${folder}. ${nameProblem(folder)}`);
  const all = readExport(text).map((item) => ({ ...item, key: folder + item.key }));
  // A key that occurs twice counts as it is written last, as with `consul kv import`.
  const items = new Map(all.map((item) => [item.key, item]));
  const entries = new Map([...items].map(([Key, { value, flags }]): [string, Entry] => [Key, { kind: "write", target: { Key, Value: toBase64(value), Flags: flags } }]));
  for await (const [stored] of pagesOfKeys([...items.keys()], signal)) {
    for (const each of stored) (entries.get(each.Key) as Entry).replaces = each;
  }
  const added = [...entries.values()].filter(({ replaces }) => !replaces);
  const changed = [...entries.values()].filter(({ target, replaces }) => replaces && (replaces.Expires || !isSame(replaces, target)));
  const same = items.size - added.length - changed.length;
  return { text, folder, added, changed, same, repeated: all.length - items.size, plain: [...items.values()].filter(looksPlain) };
}

export function ImportDialog({ prefix, onClose }: { prefix: string; onClose: () => void }): JSX.Element {
  const [text, setText] = useTyped("import", "");
  const [folder, setFolder] = useTyped("import below", "");
  const close = () => {
    setText("");
    setFolder("");
    onClose();
  };
  const [checked, setChecked] = useState<Preview>();
  const [overwrite, setOverwrite] = useState(false);
  const action = useAction();
  const [stopper] = useState(() => new AbortController());
  useEffect(() => () => stopper.abort(), []);

  // A preview counts only for the text and the folder that it was made of.
  const preview = checked?.text === text && checked.folder === folder ? checked : undefined;
  const steps = preview ? [...preview.added, ...(overwrite ? preview.changed : [])] : [];
  /** The action that makes a preview. It writes nothing. */
  const checking = (read: () => string | Promise<string>, below = folder) => ({
    check: async () => {
      setOverwrite(false);
      try {
        setChecked(await previewOf(await read(), below, stopper.signal));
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
  const run = async () => {
    await startJob({ verb: "Import", past: "Imported", steps, success: `Imported ${plural(steps.length, "key")}`, onSuccess: close });
    setChecked(undefined); // After a failure, the text stays, and needs a new preview.
  };

  return (
    <FormDialog
      wide title="Import keys" onClose={close} action={action}
      {...(preview
        ? { submit: `Import ${plural(steps.length, "key")}`, writes: true, disabled: steps.length === 0, check: "by-the-write", run }
        : { submit: "Check", disabled: text === "", ...checking(() => text) })}
    >
      <p>A file as <code>pyconsul kv export</code> or Export on this page writes it.</p>
      <label class="field">
        <span>File</span>
        <input
          type="file"
          accept=".json,application/json"
          onClick={(event) => action.busy && event.preventDefault()}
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
          <input
            type="checkbox"
            checked={folder !== ""}
            onChange={(event) => {
              const below = event.currentTarget.checked ? prefix : "";
              setFolder(below);
              if (text) action.start(checking(() => text, below));
            }}
          />
          <span class="break">Put the keys below {prefix}</span>
        </label>
      )}
      {preview && <Differences {...preview} overwrite={overwrite} onOverwrite={setOverwrite} />}
    </FormDialog>
  );
}

function Differences({ added, changed, same, repeated, plain, overwrite, onOverwrite }: Preview & { overwrite: boolean; onOverwrite: (overwrite: boolean) => void }): JSX.Element {
  return (
    <>
      <p role="status">
        <strong>{added.length} new</strong>, {changed.length} changed, {same} the same.
        {partly.value && added.length > 0 && " Keys that you may not see count as new."}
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
          {overwrite && <Unkept lost={lostBy(changed)} />}
          <KeyChanges label="Values that differ" changes={changed.map(({ target, replaces }) => ({ before: replaces, after: target }))} />
        </>
      )}
      {added.length > 0 && <KeyNames label="New keys" names={added.map(({ target }) => `new: ${target.Key}`)} />}
    </>
  );
}
