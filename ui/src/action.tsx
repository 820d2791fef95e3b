// Runs what the user asks for, from a button or a form: once, visibly busy, only if still current, and never failing in silence.
import type { ComponentChildren, JSX } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { readOnlyReason } from "./cluster";
import { failureText, writeFailureText } from "./failures";
import { toast } from "./toasts";
import { Button, type ButtonProps, Notice, isPermitted } from "./ui";

export interface Steps {
  /** Reads again what the user was shown, and throws if that is not current any more. It must not write. */
  check?: () => unknown;
  /** Does the work, and throws if it fails. */
  run: () => unknown;
  writes?: ButtonProps["writes"];
  disabled?: boolean;
}

export interface ActionState {
  busy: boolean;
  /** Of the last attempt; "" if there is none. */
  failure: string;
  /** Does nothing while another attempt runs. */
  start: (steps: Steps) => void;
  /** How many `Failure` components show it. Without one, a failure becomes a toast. */
  outlets: { current: number };
}

/** For controls that share one action, such as two buttons and a shortcut that all save. */
export function useAction(): ActionState {
  const [state, setState] = useState({ busy: false, failure: "" });
  // State changes only with the next drawing, and a second event can come before that.
  const running = useRef(false);
  const outlets = useRef(0);
  const attempt = async ({ check, run }: Steps) => {
    running.current = true;
    setState({ busy: true, failure: "" });
    let describe = failureText;
    let failure = "";
    try {
      if (check) await check();
      describe = writeFailureText;
      await run();
    } catch (problem) {
      failure = describe(problem);
      if (outlets.current === 0) toast(failure, "bad");
    }
    running.current = false;
    setState({ busy: false, failure });
    // The control may have gone with what it did.
    requestAnimationFrame(() => document.activeElement === document.body && document.querySelector("main")?.focus({ preventScroll: true }));
  };
  const start = (steps: Steps) => {
    const refused = steps.writes && (!isPermitted(steps.writes) || readOnlyReason.peek() !== "");
    if (!running.current && !steps.disabled && !refused) void attempt(steps);
  };
  return { ...state, start, outlets };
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
  /** It fills a `Dialog`. */
  inDialog?: boolean;
  class?: string;
}

/** Fields, the failure, and a row of buttons. Enter in a field submits. */
export function ActionForm({ action, children, submit, danger, buttons, inDialog, class: className, ...steps }: ActionFormProps): JSX.Element {
  const own = useAction();
  const shared = action ?? own;
  const submitted = (event: Event) => {
    event.preventDefault();
    event.stopPropagation(); // a dialog's form may lie within that of its page
    if (submit) shared.start(steps);
  };
  // Whoever presses Enter on a checkbox may mean to tick it, and must not destroy something instead.
  const pressed = (event: KeyboardEvent) => {
    if (danger && event.key === "Enter" && (event.target as HTMLInputElement).type === "checkbox") event.preventDefault();
  };
  const body = <>{children}<Failure of={shared} /></>;
  const button = submit && <ActionButton {...steps} action={shared} kind={danger ? "danger" : "primary"}>{submit}</ActionButton>;
  return (
    <form class={className} onSubmit={submitted} onKeyDown={pressed}>
      {inDialog
        ? <><div class="dialog-body">{body}</div><div class="dialog-actions">{buttons}{button}</div></>
        : <>{body}<div class="actions">{button}{buttons}</div></>}
      {/* Enter submits a form with several fields only if it has such a button. */}
      <input type="submit" hidden />
    </form>
  );
}
