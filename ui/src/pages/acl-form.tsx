// What the forms of tokens, policies and roles share: saving, deleting, and asking before something is lost.
import type { ComponentChildren, JSX } from "preact";
import { type Policy, type Token, linkNames, readAgain, remove, save, tokenName } from "../acl";
import { ActionForm, NextPage } from "../action";
import { checkAdministratorRemains } from "../administrators";
import { outdated } from "../failures";
import { type AclKind, NEW, paths } from "../paths";
import { mayWrite } from "../permissions";
import { useGuard } from "../router";
import { Confirm, type Subject, useSubject } from "../dialog";
import { toast } from "../toasts";
import { useTyped } from "../typed";
import { Button, Notice } from "../ui";

export interface FormProps<T> {
  dc: string;
  /** NEW for one that is being made. */
  id: string;
  record: T;
  /** It was deleted, and the form remains only for what was typed into it. */
  gone: boolean;
  onSaved: (saved: T) => void;
}

interface Props<T> extends FormProps<T> {
  kind: AclKind;
  removable: boolean;
  /** What is sent. */
  fields: (record: T) => Partial<T>;
  children: (record: T, change: (fields: Partial<T>) => void) => ComponentChildren;
}

interface Edit<T> {
  /** The version that the user saw when the changes began, or was shown since. */
  base: T;
  changes: Partial<T>;
  /** The fields that somebody else has changed too. */
  conflicts?: (keyof T & string)[];
}

/** The unsaved changes of this page's record. */
export const useEdit = <T,>() => useTyped<Edit<T> | null>("acl", null);

const idOf = (record: object): string => ("AccessorID" in record ? record.AccessorID : (record as { ID: string }).ID) as string;

const isEqual = (a: unknown, b: unknown) => JSON.stringify(a) === JSON.stringify(b);

/** An edit outlives a change of the login, and the next one may have no right to a token's secret. */
const withoutSecret = <T,>(record: T): T => ({ ...record, SecretID: "" });

export function Form<T extends object>({ dc, id, record, gone, onSaved, kind, removable, fields, children }: Props<T>): JSX.Element {
  const [edit, setEdit] = useEdit<T>();
  const [deleting, askToDelete] = useSubject<T>();
  const changed = edit !== null;
  useGuard(changed ? () => "The changes are not saved." : null);
  // All fields are sent, so those that were not edited here are taken from the newest version.
  let current = record;
  const sent = () => fields({ ...current, ...edit?.changes });
  const check = async (): Promise<void> => {
    if (!edit || id === NEW) return;
    const after = sent();
    await checkAdministratorRemains({ kind, id, after });
    current = await readAgain<T>(kind, id);
    const conflicts = (Object.keys(edit.changes) as (keyof T & string)[]).filter((field) => !isEqual(current[field], edit.base[field]));
    if (conflicts.length === 0) return isEqual(sent(), after) ? undefined : check();
    setEdit({ ...edit, base: withoutSecret(current), conflicts });
    throw new Error("Somebody else has changed the same fields meanwhile. Press Save again to store yours instead.");
  };
  const store = async () => {
    const { data: saved, warnings } = await save<T>(kind, id, sent());
    setEdit(null);
    toast(id === NEW ? "Created" : "Saved");
    for (const warning of warnings) toast(warning, "warn");
    return id === NEW ? new NextPage(paths.acls(dc, kind, idOf(saved)), true) : onSaved(saved);
  };
  return (
    <>
      <ActionForm
        class="panel acl-form" writes submit={gone ? "" : id === NEW ? "Create" : "Save"} disabled={!changed} check={check} run={store}
        buttons={id !== NEW && removable && !gone && <Button kind="danger" icon="trash" writes onClick={() => askToDelete(record)}>Delete</Button>}
      >
        <fieldset disabled={mayWrite.value !== true}>
          {children({ ...record, ...edit?.changes }, (more) => setEdit({ base: withoutSecret(record), ...edit, changes: { ...edit?.changes, ...more } }))}
        </fieldset>
        {edit?.conflicts && (
          <Notice level="warn" title="Somebody else has stored this:">
            {edit.conflicts.map((field) => <Theirs key={field} field={field} value={edit.base[field]} />)}
          </Notice>
        )}
      </ActionForm>
      {deleting && <DeleteDialog subject={deleting} dc={dc} kind={kind} id={id} fields={fields} />}
    </>
  );
}

function DeleteDialog<T extends object>({ subject, dc, kind, id, fields }: Pick<Props<T>, "dc" | "kind" | "id" | "fields"> & { subject: Subject<T> }): JSX.Element {
  const record = subject.shown as Token & Policy;
  const name = kind === "tokens" ? tokenName(record) : record.Name;
  const check = async (shown: T) => {
    await checkAdministratorRemains({ kind, id, after: null });
    const now = await readAgain<T>(kind, id);
    if (isEqual(fields(now), fields(shown))) return;
    subject.show(now);
    throw outdated("somebody else changed it");
  };
  const confirm = async () => {
    await remove(kind, id);
    toast(`Deleted ${name}`);
    return new NextPage(paths.acls(dc, kind));
  };
  return (
    <Confirm subject={subject} title={`Delete ${name}?`} confirm="Delete" danger writes check={check} onConfirm={confirm}>
      <p>{kind === "tokens" ? "Programs that use this token are refused from now on." : "Whoever was given it loses what it allows, from now on."}</p>
      {kind !== "tokens" && record.Description && <p class="break">{record.Description}</p>}
      {kind === "policies"
        ? <details><summary>Its rules</summary><pre class="code wrap" tabIndex={0} aria-label="Its rules">{record.Rules || "none"}</pre></details>
        : <p class="break">It has: {linkNames(record) || "nothing"}</p>}
    </Confirm>
  );
}

function Theirs({ field, value }: { field: string; value: unknown }): JSX.Element {
  const text = typeof value === "string" ? value : linkNames({ [field]: value });
  return <p>{field.replace(/\B[A-Z]/, (letter) => ` ${letter.toLowerCase()}`)}: <code class="lines">{text || "none"}</code></p>;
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
