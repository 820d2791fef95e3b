// Modal dialogs. One that acts does so on what it showed, or not at all.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { ActionForm, type ActionFormProps, type NoCheck, useAction } from "./action";
import { outdated } from "./failures";
import { toast } from "./toasts";
import { Button } from "./ui";

/** What the dialog marks; else where typing goes first; else the button that does nothing, which stands before those that do something. */
const FIRST = ["[data-first]", "input:not(:disabled, [type=checkbox], [hidden]), textarea:not(:disabled), select:not(:disabled)", ".dialog-actions button:not(:disabled)"];

interface DialogProps {
  title: string;
  onClose: () => void;
  children: ComponentChildren;
  wide?: boolean;
  /** It cannot be closed now. */
  locked?: boolean;
}

/** The focus is in the first field, also in one that appears later, unless the person has moved it. */
export function Dialog({ title, onClose, children, wide, locked }: DialogProps): JSX.Element {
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
  const escape = (event: Event) => {
    event.preventDefault();
    if (!locked) onClose();
  };
  // Browsers close a dialog at the second Escape, whether the page agrees or not.
  const reopen = () => ref.current?.isConnected && ref.current.showModal();
  return (
    <dialog ref={ref} class={wide ? "wide" : ""} aria-labelledby={titleId} onCancel={escape} onClose={reopen}>
      <div class="dialog-head">
        <h2 id={titleId}>{title}</h2>
        <Button icon="bad" iconOnly kind="small" disabled={locked} onClick={onClose}>Close</Button>
      </div>
      {children}
    </dialog>
  );
}

/** A write is never given up. So after this time its dialog can be closed, and a toast tells the outcome. */
const LOCKED_MS = 10_000;

interface FormDialogProps extends Omit<ActionFormProps, "fillsDialog" | "class">, Omit<DialogProps, "locked"> {
  /** The text of the button that leaves everything as it is. */
  cancel?: string;
}

/** Acts on what is typed into it. Closing it drops an attempt that still checks, and is not possible once that writes. */
export function FormDialog({ title, wide, onClose, cancel = "Cancel", action, buttons, children, ...form }: FormDialogProps): JSX.Element {
  const own = useAction();
  const shared = action ?? own;
  const writing = shared.phase === "writing";
  const [late, setLate] = useState(false);
  useEffect(() => {
    setLate(false);
    const timer = writing ? setTimeout(() => setLate(true), LOCKED_MS) : undefined;
    return () => clearTimeout(timer);
  }, [writing]);
  const close = () => {
    if (shared.cancel() || late) onClose();
  };
  const locked = writing && !late;
  return (
    <Dialog title={title} wide={wide} locked={locked} onClose={close}>
      <ActionForm {...form} fillsDialog action={shared} buttons={<><Button disabled={locked} onClick={close}>{late ? "Stop waiting" : cancel}</Button>{buttons}</>}>
        {children}
        {late && <p role="status">The request has been sent, and cannot be taken back. Its answer is late.</p>}
      </ActionForm>
    </Dialog>
  );
}

declare const taken: unique symbol;

/** What a dialog is about, as it was when the dialog was opened. Only `useSubject` makes one, so it cannot be live data. */
export interface Subject<T> {
  readonly [taken]: true;
  readonly shown: T;
  /** Replaces the copy. A check does that before it throws, so that the user can confirm what is true now. */
  show: (now: T) => void;
  close: () => void;
}

/** Returns the subject of the open dialog, or null, and the function that opens the dialog. */
export function useSubject<T>(): [Subject<T> | null, (shown: T) => void] {
  const [subject, setSubject] = useState<Subject<T> | null>(null);
  const open = (shown: T) => {
    // A late answer must not reach a dialog that has been opened since.
    const close = () => setSubject((current) => (current?.close === close ? null : current));
    const show = (now: T) => setSubject((current) => (current?.close === close ? { ...current, shown: now } : current));
    setSubject({ shown, show, close } as Subject<T>);
  };
  return [subject, open];
}

export interface ConfirmProps<T> extends Omit<FormDialogProps, "submit" | "check" | "run" | "onClose" | "action"> {
  subject: Subject<T>;
  confirm: string;
  /** Reads the subject again, and throws if it differs from the copy in a way that matters. It must not write. */
  check: ((shown: T) => Promise<unknown>) | NoCheck;
  /** The dialog closes after it, unless it throws. It may return a `NextPage`. */
  onConfirm: (shown: T) => unknown;
}

/** Asks before it acts on something that is stored. Its title and text must come from `subject.shown`. */
export function Confirm<T>({ subject: { shown, close }, confirm, check, onConfirm, ...dialog }: ConfirmProps<T>): JSX.Element {
  // The dialog goes with the row or list that has opened it. Unless an action tells the outcome, the user must learn why.
  const own = useRef({ address: window.location.href, closed: false, busy: false }).current;
  const action = useAction();
  own.busy = action.busy;
  useLayoutEffect(() => () => {
    if (!own.closed && !own.busy && window.location.href === own.address) toast(`${dialog.title}: ${outdated("its subject changed").message}`, "warn");
  }, []);
  const finish = () => {
    own.closed = true;
    close();
  };
  const run = async () => {
    const next = await onConfirm(shown);
    finish();
    return next;
  };
  return <FormDialog {...dialog} action={action} submit={confirm} check={typeof check === "function" ? () => check(shown) : check} run={run} onClose={finish} />;
}
