// What the forms of tokens, policies and roles share: saving, deleting, and asking before something is lost.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { read, remove, save } from "../acl";
import { errorText } from "../api";
import { type AclKind, NEW, paths } from "../paths";
import { mayWrite } from "../permissions";
import { go, setGuard } from "../router";
import { Confirm } from "../dialog";
import { toast } from "../toasts";
import { Button, Notice } from "../ui";

export interface FormProps<T> {
  dc: string;
  /** NEW for one that is being made. */
  id: string;
  record: T;
  onSaved: (saved: T) => void;
}

interface Props<T> extends FormProps<T> {
  kind: AclKind;
  name: string;
  removable: boolean;
  /** What is sent. */
  fields: (record: T) => Partial<T>;
  children: (record: T, change: (fields: Partial<T>) => void) => ComponentChildren;
}

const idOf = (record: object): string => ("AccessorID" in record ? record.AccessorID : (record as { ID: string }).ID) as string;

export function Form<T extends object>({ dc, id, record, onSaved, kind, name, removable, fields, children }: Props<T>): JSX.Element {
  const [changes, setChanges] = useState<Partial<T>>({});
  /** As the record was when the changes began. */
  const [before, setBefore] = useState(record);
  const [asked, setAsked] = useState(false);
  const [error, setError] = useState("");
  const [saving, setSaving] = useState(false);
  const [deleting, setDeleting] = useState(false);
  const changed = Object.keys(changes).length > 0;
  useEffect(() => {
    setGuard(changed ? () => "The changes are not saved." : null);
    return () => setGuard(null);
  }, [changed]);
  const store = async () => {
    if (saving) return;
    setSaving(true);
    try {
      // All fields are sent, and this page may show what others have changed since.
      const current = id === NEW ? before : await read<T>(kind, id);
      const names = Object.keys(changes) as (keyof T)[];
      if (!asked && names.some((name) => JSON.stringify(current[name]) !== JSON.stringify(before[name]))) {
        setAsked(true);
        return;
      }
      const { data: saved, warnings } = await save<T>(kind, id, fields({ ...current, ...changes }));
      setGuard(null);
      setChanges({});
      setAsked(false);
      setError("");
      toast(id === NEW ? "Created" : "Saved");
      for (const warning of warnings) toast(warning, "warn");
      if (id === NEW) go(paths.acls(dc, kind, idOf(saved)), true);
      else onSaved(saved);
    } catch (problem) {
      setError(errorText(problem));
    } finally {
      setSaving(false);
    }
  };
  return (
    <form class="panel acl-form" onSubmit={(event) => { event.preventDefault(); void store(); }}>
      <fieldset disabled={mayWrite.value !== true}>{children({ ...record, ...changes }, (more) => {
        if (!changed) setBefore(record);
        setChanges({ ...changes, ...more });
      })}</fieldset>
      {asked && <Notice level="warn" title="Somebody else has changed the same fields meanwhile."><p>Press Save again to store yours instead.</p></Notice>}
      {error && <Notice level="bad" title={error} />}
      <div class="actions">
        <Button kind="primary" writes disabled={!changed || saving} onClick={() => void store()}>{id === NEW ? "Create" : "Save"}</Button>
        {id !== NEW && removable && <Button kind="danger" icon="trash" writes onClick={() => setDeleting(true)}>Delete</Button>}
      </div>
      {deleting && (
        <Confirm
          title={`Delete ${name}?`} confirm="Delete" danger writes onClose={() => setDeleting(false)}
          onConfirm={async () => {
            await remove(kind, id);
            setGuard(null);
            toast(`Deleted ${name}`);
            go(paths.acls(dc, kind));
          }}
        >
          <p>{kind === "tokens" ? "Programs that use this token are refused from now on." : "Whoever was given it loses what it allows, from now on."}</p>
        </Confirm>
      )}
    </form>
  );
}

export function TextField({ label, value, onChange, hint }: { label: string; value: string; onChange: (value: string) => void; hint?: string }): JSX.Element {
  const id = `field-${label}`;
  return (
    <div class="field">
      <label for={id}><strong>{label}</strong></label>
      <input id={id} aria-describedby={hint && `${id}-hint`} value={value} spellcheck={false} autocomplete="off" onInput={(event) => onChange(event.currentTarget.value)} />
      {hint && <small id={`${id}-hint`} class="hint">{hint}</small>}
    </div>
  );
}

interface PickerProps {
  label: string;
  chosen: string[];
  /** What can be chosen; nothing: any name. */
  known?: string[];
  onChange: (names: string[]) => void;
}

/** Names that can be taken away one by one, and a field to add another. */
export function Picker({ label, chosen, known, onChange }: PickerProps): JSX.Element | null {
  const [text, setText] = useState("");
  const id = `picker-${label.replace(/\W/g, "-")}`;
  const left = known?.filter((name) => !chosen.includes(name));
  const add = (name: string) => {
    if (!name || chosen.includes(name)) return;
    onChange([...chosen, name]);
    setText("");
  };
  return (
    <div class="field">
      <label for={id}><strong>{label}</strong></label>
      <div class="marks">
        {chosen.map((name) => (
          <button key={name} type="button" class="badge tag chip" onClick={() => onChange(chosen.filter((each) => each !== name))} title={`Take ${name} away`}>
            {name}<span class="sr-only"> (take away)</span> <span aria-hidden="true">×</span>
          </button>
        ))}
        {chosen.length === 0 && <span class="hint">none</span>}
      </div>
      {left ? (
        <select id={id} value="" onChange={(event) => { add(event.currentTarget.value); event.currentTarget.value = ""; }}>
          <option value="">Add …</option>
          {left.map((name) => <option key={name} value={name}>{name}</option>)}
        </select>
      ) : (
        <div class="adding">
          <input id={id} value={text} spellcheck={false} autocomplete="off" placeholder="Name" onInput={(event) => setText(event.currentTarget.value)} onKeyDown={(event) => { if (event.key === "Enter") { event.preventDefault(); add(text.trim()); } }} />
          <Button onClick={() => add(text.trim())} disabled={text.trim() === ""}>Add</Button>
        </div>
      )}
    </div>
  );
}
