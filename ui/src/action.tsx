// Runs what the user asks for, from a button or a form: once, visibly busy, only if still current, and never failing in silence.
// An action ends with its owner: what has not been sent when the user leaves is never sent.
import type { ComponentChildren, JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { readOnlyReason } from "./cluster";
import { failureText, writeFailureText } from "./failures";
import { departures, goUnasked, leaving, unanswered, visit } from "./router";
import { toast } from "./toasts";
import { Button, type ButtonProps, Notice, isPermitted } from "./ui";

/**
 * Why an action needs no check of its own. "by-the-write": the write is a check-and-set against what was shown.
 * "nothing-shown": it depends on nothing that somebody else could have changed.
 */
export type NoCheck = "by-the-write" | "nothing-shown";

/** What `run` returns to show another page. That happens without a question, and only if the user has not gone elsewhere. */
export class NextPage {
  constructor(readonly path: string, readonly replaces = false) {}
}

export interface Steps {
  /**
   * Reads again what the user was shown, and throws if that is not current any more. It must not write, and may be repeated.
   * What is written is the last thing that it reads.
   */
  check: (() => Promise<unknown>) | NoCheck;
  /** Does the work, and throws if it fails. It may return a `NextPage`. */
  run: () => unknown;
  writes?: ButtonProps["writes"];
  disabled?: boolean;
}

export interface ActionState {
  /** An attempt can be cancelled while it is "checking", but not once it is "writing". */
  phase: "idle" | "checking" | "writing";
  busy: boolean;
  /** Of the last attempt; "" if there is none. */
  failure: string;
  /** Does nothing while another attempt runs. */
  start: (steps: Steps) => void;
  /** Drops an attempt that has not begun to write. Returns false if it is too late for that. */
  cancel: () => boolean;
  /** How many `Failure` components show it. Without one, a failure becomes a toast. */
  outlets: { current: number };
}

/** Waits while the user is asked whether to leave, and returns whether it had to. */
async function waitedForAnswer(): Promise<boolean> {
  if (!leaving.peek()) return false;
  await new Promise<void>((resolve) => {
    const stop = leaving.subscribe((question) => {
      if (question) return;
      stop();
      resolve();
    });
  });
  return true;
}

/** For controls that share one action, such as two buttons and a shortcut that all save. */
export function useAction(): ActionState {
  const [state, setState] = useState<Pick<ActionState, "phase" | "failure">>({ phase: "idle", failure: "" });
  // State changes only with the next drawing, and a second event can come before that.
  const running = useRef<{ writing: boolean; writes: boolean } | null>(null);
  const outlets = useRef(0);
  const end = (failure = "") => {
    running.current = null;
    setState({ phase: "idle", failure });
  };
  const attempt = async ({ check, run, writes }: Steps) => {
    const own = { writing: false, writes: !!writes };
    const [page, departed] = [visit.peek(), departures.peek()];
    running.current = own;
    setState({ phase: "checking", failure: "" });
    let failure = "";
    try {
      if (typeof check === "function") {
        do await check();
        while ((await waitedForAnswer()) && running.current === own);
      }
      if (running.current !== own) return;
      own.writing = true;
      if (writes) unanswered.value++;
      setState({ phase: "writing", failure: "" });
      const next = await run();
      if (next instanceof NextPage) {
        await waitedForAnswer();
        if (visit.peek() === page && departures.peek() === departed) goUnasked(next.path, next.replaces);
      }
    } catch (problem) {
      if (running.current !== own) return;
      failure = (own.writing ? writeFailureText : failureText)(problem);
      if (outlets.current === 0 || leaving.peek()) toast(failure, "bad");
    } finally {
      if (own.writing && writes) unanswered.value--;
    }
    end(failure);
    // The control may have gone with what it did.
    requestAnimationFrame(() => document.activeElement === document.body && document.querySelector("main")?.focus({ preventScroll: true }));
  };
  const start = (steps: Steps) => {
    const refused = steps.writes && (!isPermitted(steps.writes) || readOnlyReason.peek() !== "");
    if (!running.current && !steps.disabled && !refused) void attempt(steps);
  };
  const cancel = () => {
    if (running.current?.writing) return false;
    end();
    return true;
  };
  useLayoutEffect(() => {
    const abandon = () => {
      const own = running.current;
      if (own && cancel() && own.writes) toast("Cancelled before it was sent. Nothing was changed.", "warn");
    };
    const stop = departures.subscribe(abandon);
    return () => {
      stop();
      abandon();
    };
  }, []);
  return { ...state, busy: state.phase !== "idle", start, cancel, outlets };
}

export function Failure({ of: { failure, outlets } }: { of: ActionState }): JSX.Element {
  const box = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    outlets.current++;
    return () => void outlets.current--;
  }, [outlets]);
  useLayoutEffect(() => {
    if (failure) box.current?.scrollIntoView({ block: "nearest" });
  }, [failure]);
  return <div role="alert" ref={box}>{failure && <Notice level="bad" title={failure} />}</div>;
}

// The second click of a double click, or the repetition of a held Enter key, may reach a control that has only just appeared:
// one on the next page, or the same one with a new question. So the event decides, and not the state of the control.

const isRepeatedClick = (event: MouseEvent) => event.detail > 1;

document.addEventListener("keydown", (event) => {
  if (event.repeat && event.key === "Enter" && !(event.target instanceof HTMLTextAreaElement)) event.preventDefault();
});

export interface ActionProps extends Steps {
  /** Instead of a state of its own. */
  action?: ActionState;
}

export function ActionButton({ action, check, run, ...button }: ActionProps & Omit<ButtonProps, "onClick" | "busy">): JSX.Element {
  const own = useAction();
  const { busy, start } = action ?? own;
  const click = (event: MouseEvent) => {
    if (!isRepeatedClick(event)) start({ ...button, check, run });
  };
  return <Button {...button} busy={busy} onClick={click} />;
}

export interface ActionFormProps extends ActionProps {
  children: ComponentChildren;
  /** The text of the button that submits; "": there is no such button. */
  submit: string;
  danger?: boolean;
  /** Other buttons. They stand behind the one that submits, or in a dialog before it. */
  buttons?: ComponentChildren;
  /** For `FormDialog` alone, which also sees to it that Cancel cancels. */
  fillsDialog?: boolean;
  class?: string;
}

/** Fields, the failure, and a row of buttons. Enter in a field submits. The fields are locked while the action runs. */
export function ActionForm({ action, children, submit, danger, buttons, fillsDialog, class: className, ...steps }: ActionFormProps): JSX.Element {
  const own = useAction();
  const shared = action ?? own;
  const form = useRef<HTMLFormElement>(null);
  // A locked field loses the focus. Meanwhile that belongs on the button which submits, and ignores a further Enter.
  useLayoutEffect(() => {
    const field = document.activeElement as HTMLElement;
    if (!shared.busy || !form.current?.querySelector("fieldset")?.contains(field)) return undefined;
    const button = form.current.querySelector<HTMLElement>("[aria-busy]");
    button?.focus({ preventScroll: true });
    return () => queueMicrotask(() => document.activeElement === button && field.focus({ preventScroll: true }));
  }, [shared.busy]);
  const submitted = (event: Event) => {
    event.preventDefault();
    event.stopPropagation(); // a dialog's form may lie within that of its page
    if (submit) shared.start(steps);
  };
  // Whoever presses Enter on a checkbox may mean to tick it, and must not destroy something instead.
  const pressed = (event: KeyboardEvent) => {
    if (danger && event.key === "Enter" && (event.target as HTMLInputElement).type === "checkbox") event.preventDefault();
  };
  const body = <><fieldset class="fields" disabled={shared.busy}>{children}</fieldset><Failure of={shared} /></>;
  const button = submit && <ActionButton {...steps} action={shared} kind={danger ? "danger" : "primary"}>{submit}</ActionButton>;
  return (
    <form ref={form} class={className} onSubmit={submitted} onKeyDown={pressed}>
      {fillsDialog
        ? <><div class="dialog-body">{body}</div><div class="dialog-actions">{buttons}{button}</div></>
        : <>{body}<div class="actions">{button}{buttons}</div></>}
      {/* Enter submits a form with several fields only if it has such a button. */}
      <input type="submit" hidden />
    </form>
  );
}
