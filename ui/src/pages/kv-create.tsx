// A new key, or a folder: made only if nothing is there yet.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ActionForm, NextPage, useAction } from "../action";
import { EMPTY, toBase64 } from "../bytes";
import { undoing } from "../jobs";
import { nameProblem, putKey, readKey } from "../kv";
import { folderPath, keyPath } from "../paths";
import { go, location_, useGuard } from "../router";
import { toast } from "../toasts";
import { useTyped } from "../typed";
import { Button, Link, Notice, PageHead } from "../ui";
import { Crumbs } from "./kv-crumbs";
import { TtlField } from "./kv-expiry";
import { type Draft, ValueField } from "./kv-value-field";

export function CreatePage({ dc, prefix }: { dc: string; prefix: string }): JSX.Element {
  const [name, setName] = useTyped("name", location_.value.query.get("name") ?? "");
  const [draft, setDraft] = useTyped<Draft>("value", { bytes: EMPTY, problem: "" });
  const [withValue, setWithValue] = useTyped("folder has a value", false);
  const [ttl, setTtl] = useTyped("ttl", "");
  const [exists, setExists] = useState("");
  const action = useAction();
  const key = prefix + name;
  const folder = name.endsWith("/");
  const problem = name && nameProblem(key);
  const value = folder && !withValue ? EMPTY : draft.bytes;
  const dirty = name !== "" || (draft.bytes?.length ?? 0) > 0;

  useGuard(dirty ? () => "The new key is not saved. Leaving loses what you typed." : null);
  useEffect(() => {
    setExists("");
    if (name === "" || problem) return undefined;
    let stopped = false;
    const timer = setTimeout(() => {
      readKey(key).then(
        (entry) => !stopped && setExists(entry ? key : ""),
        () => undefined, // saving will tell
      );
    }, 250);
    return () => {
      stopped = true;
      clearTimeout(timer);
    };
  }, [key]);

  const create = async () => {
    if (!(await putKey(key, value ?? EMPTY, "0", 0, ttl))) {
      setExists(key);
      throw new Error(`${key} was not created, because it exists already.`);
    }
    toast(`Created ${key}`, "ok", undoing({ step: { kind: "write", target: { Key: key, Value: toBase64(value ?? EMPTY), Flags: "0" } } }), true);
    return new NextPage(folder ? folderPath(dc, key) : keyPath(dc, key));
  };
  const steps = { check: "by-the-write" as const, run: create, writes: true, disabled: name === "" || problem !== "" || value === null };
  const shortcut = (event: KeyboardEvent) => {
    if (!(event.ctrlKey || event.metaKey) || event.key.toLowerCase() !== "s") return;
    event.preventDefault();
    action.start(steps);
  };

  return (
    <>
      <PageHead title="Create a key" above={<Crumbs dc={dc} path={prefix} />} />
      <div class="panel" onKeyDown={shortcut}>
        <ActionForm
          {...steps} action={action} submit={folder ? "Create the folder" : "Create the key"}
          buttons={<Button disabled={action.busy} onClick={() => go(folderPath(dc, prefix))}>Cancel</Button>}
        >
          <label class="field">
            <span>Name{prefix && <>, below <code class="break">{prefix}</code></>}</span>
            <input autoFocus value={name} onInput={(event) => setName(event.currentTarget.value)} spellcheck={false} autocomplete="off" aria-describedby="create-hint" aria-invalid={problem !== ""} />
          </label>
          <p class="hint" id="create-hint">
            {name === "" ? "Slashes make folders; a slash at the end makes a folder alone." : <>The key will be <code class="break">{key}</code></>}
          </p>
          {problem && <p class="problem" role="status">{problem}</p>}
          {exists !== "" && exists === key && (
            <Notice level="warn" title="This key exists already. Nothing was overwritten.">
              <Link to={keyPath(dc, key)}>Open it</Link>
            </Notice>
          )}
          {folder && (
            <label class="check">
              <input type="checkbox" checked={withValue} onChange={(event) => setWithValue(event.currentTarget.checked)} />
              The folder has a value of its own
            </label>
          )}
          {(!folder || withValue) && <ValueField initial={draft.bytes ?? EMPTY} label="Value" isJson={name.endsWith(".json")} onChange={setDraft} />}
          {draft.problem && <p class="problem" role="status">{draft.problem}</p>}
          <TtlField value={ttl} onChange={setTtl} hint="Without one, it stays." />
        </ActionForm>
      </div>
    </>
  );
}
