// Modal dialogs, and the one that asks before it acts.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useId, useRef } from "preact/hooks";
import { ActionForm, type ActionProps } from "./action";
import { Button } from "./ui";

/** What the dialog marks; else where typing goes first; else the button that does nothing, which stands before those that do something. */
const FIRST = ["[data-first]", "input:not(:disabled, [type=checkbox], [hidden]), textarea:not(:disabled), select:not(:disabled)", ".dialog-actions button:not(:disabled)"];

/** The focus is in the first field, also in one that appears later, unless the person has moved it. */
export function Dialog({ title, onClose, children, wide }: { title: string; onClose: () => void; children: ComponentChildren; wide?: boolean }): JSX.Element {
  const ref = useRef<HTMLDialogElement>(null);
  const titleId = useId();
  const opener = useRef(document.activeElement as HTMLElement | null);
  const given = useRef<Element | null>(null);
  useEffect(() => {
    const dialog = ref.current;
    dialog?.showModal();
    given.current = document.activeElement;
    return () => {
      dialog?.close();
      const back = opener.current;
      if (back?.isConnected) back.focus();
      else document.querySelector<HTMLElement>("main")?.focus();
    };
  }, []);
  useEffect(() => {
    if (document.activeElement !== given.current && document.activeElement !== document.body) return;
    const first = FIRST.map((each) => ref.current?.querySelector<HTMLElement>(each)).find(Boolean);
    first?.focus();
    given.current = document.activeElement;
  });
  return (
    <dialog ref={ref} class={wide ? "wide" : ""} aria-labelledby={titleId} onCancel={(event) => { event.preventDefault(); onClose(); }}>
      <div class="dialog-head">
        <h2 id={titleId}>{title}</h2>
        <Button icon="bad" iconOnly kind="small" onClick={onClose}>Close</Button>
      </div>
      {children}
    </dialog>
  );
}

export interface ConfirmProps extends Omit<ActionProps, "run"> {
  title: string;
  children: ComponentChildren;
  confirm: string;
  /** The button that leaves everything as it is. */
  cancel?: string;
  danger?: boolean;
  wide?: boolean;
  /** The dialog closes after it, unless it throws. */
  onConfirm: () => unknown;
  onClose: () => void;
}

export function Confirm({ title, confirm, cancel = "Cancel", wide, onConfirm, onClose, ...form }: ConfirmProps): JSX.Element {
  const run = async () => {
    await onConfirm();
    onClose();
  };
  return (
    <Dialog title={title} onClose={onClose} wide={wide}>
      <ActionForm {...form} inDialog submit={confirm} run={run} buttons={<Button onClick={onClose}>{cancel}</Button>} />
    </Dialog>
  );
}
