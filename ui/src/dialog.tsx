// Modal dialogs, and the one that asks before it acts.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { errorText } from "./api";
import { readOnlyReason } from "./cluster";
import { Button, type ButtonProps, Notice } from "./ui";

/** Where typing goes first; else the button that does nothing, which stands before those that do something. */
const FIRST = ["input:not(:disabled, [type=checkbox]), textarea:not(:disabled), select:not(:disabled)", ".dialog-actions button:not(:disabled)"];

/** The focus is in the first field, also in one that appears later, unless the person has moved it. */
export function Dialog({ title, onClose, children, wide }: { title: string; onClose: () => void; children: ComponentChildren; wide?: boolean }): JSX.Element {
  const ref = useRef<HTMLDialogElement>(null);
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
    <dialog ref={ref} class={wide ? "wide" : ""} aria-labelledby="dialog-title" onCancel={(event) => { event.preventDefault(); onClose(); }}>
      <div class="dialog-head">
        <h2 id="dialog-title">{title}</h2>
        <Button icon="bad" iconOnly kind="small" onClick={onClose}>Close</Button>
      </div>
      {children}
    </dialog>
  );
}

export interface ConfirmProps {
  title: string;
  children: ComponentChildren;
  confirm: string;
  /** The button that leaves everything as it is. */
  cancel?: string;
  danger?: boolean;
  wide?: boolean;
  writes?: ButtonProps["writes"];
  onConfirm: () => void | Promise<void>;
  onClose: () => void;
}

export function Confirm({ title, children, confirm, cancel = "Cancel", danger, wide, writes, onConfirm, onClose }: ConfirmProps): JSX.Element {
  const [error, setError] = useState("");
  const [busy, setBusy] = useState(false);
  const run = async () => {
    setBusy(true);
    setError("");
    try {
      await onConfirm();
      onClose();
    } catch (problem) {
      setError(errorText(problem));
      setBusy(false);
    }
  };
  const confirmByEnter = (event: KeyboardEvent) => {
    if (event.key !== "Enter" || event.isComposing || (event.target as HTMLInputElement).type !== "text") return;
    event.preventDefault();
    if (!busy && !(writes && readOnlyReason.peek())) void run();
  };
  return (
    <Dialog title={title} onClose={onClose} wide={wide}>
      <div class="dialog-body" onKeyDown={confirmByEnter}>
        {children}
        <div role="alert">{error && <Notice level="bad" title={error} />}</div>
      </div>
      <div class="dialog-actions">
        <Button onClick={onClose}>{cancel}</Button>
        <Button kind={danger ? "danger" : "primary"} onClick={() => void run()} disabled={busy} writes={writes}>
          {confirm}
        </Button>
      </div>
    </Dialog>
  );
}
