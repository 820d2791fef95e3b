// Small building blocks that all pages share.
import { signal } from "@preact/signals";
import { Fragment } from "preact";
import type { AnchorHTMLAttributes, ComponentChildren, JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { HttpError, errorText, unreachableSince } from "./api";
import { withoutControls } from "./bidi";
import { loginOpen, token } from "./settings";
import { Icon, type IconName } from "./icons";
import { type Action, feed, tell, withdraw } from "./feed";
import { href, location_, setQuery } from "./router";
import { leaderlessSince, readOnlyReason } from "./cluster";
import { type Permission, access, may, mayWrite } from "./permissions";

interface LinkProps extends Omit<AnchorHTMLAttributes, "href"> {
  /** Below the content path. */
  to: string;
  children: ComponentChildren;
}

export function Link({ to, children, ...rest }: LinkProps): JSX.Element {
  return <a {...(rest as object)} href={href(to)}>{children}</a>;
}

// Title, heading, actions

export function PageHead(props: { title: string; above?: ComponentChildren; heading?: ComponentChildren; count?: string; children?: ComponentChildren }): JSX.Element {
  useEffect(() => {
    document.title = `${withoutControls(props.title)} – pyconsul`;
  }, [props.title]);
  return (
    <div class="page-head">
      {props.above}
      <div class="page-title">
        <h1>
          {props.heading ?? props.title}
          {props.count !== undefined && <span class="count">{props.count}</span>}
        </h1>
        {props.children && <div class="actions">{props.children}</div>}
      </div>
    </div>
  );
}

interface ButtonProps {
  icon?: IconName;
  children: ComponentChildren;
  onClick: () => void;
  kind?: "primary" | "danger" | "plain" | "small";
  /** Only the icon is shown, the text is its name. */
  iconOnly?: boolean;
  /**
   * It changes something in the cluster: off while nothing can be written, and not there where that is refused. With
   * a permission, if it needs another than the page.
   */
  writes?: boolean | Permission;
  disabled?: boolean;
  title?: string;
  pressed?: boolean;
  id?: string;
}

export function Button({ icon, children, onClick, kind = "plain", iconOnly, writes, disabled, title, pressed, id }: ButtonProps): JSX.Element | null {
  if (writes && (writes === true ? mayWrite.value : may(...writes)) !== true) return null;
  const reason = writes ? readOnlyReason.value : "";
  return (
    <button
      type="button"
      id={id}
      class={`button ${kind} ${iconOnly ? "icon-only" : ""}`}
      onClick={onClick}
      disabled={disabled || reason !== ""}
      title={reason || title}
      aria-pressed={pressed}
    >
      {icon && <Icon name={icon} />}
      <span class={iconOnly ? "sr-only" : ""}>{children}</span>
    </button>
  );
}

/** A row of buttons, of which one is pressed. */
export function Segmented<T extends string>({ label, choices, current, onChoose }: { label: string; choices: readonly T[]; current: T; onChoose: (choice: T) => void }): JSX.Element {
  return (
    <div class="segmented" role="group" aria-label={label}>
      {choices.map((each) => <button key={each} type="button" aria-pressed={each === current} onClick={() => onChoose(each)}>{each}</button>)}
    </div>
  );
}

// Status in colour, drawing and word

export type Level = "ok" | "warn" | "bad" | "none";

const LEVEL_OF: Record<string, Level> = { passing: "ok", warning: "warn", critical: "bad", alive: "ok", failed: "bad", left: "none", leaving: "warn" };

export function Status({ level, children }: { level: Level; children: ComponentChildren }): JSX.Element {
  return (
    <span class={`status ${level}`}>
      <Icon name={level === "none" ? "none" : level} />
      <span>{children}</span>
    </span>
  );
}

export function StatusOf({ word }: { word: string }): JSX.Element {
  return <Status level={LEVEL_OF[word] ?? "none"}>{word}</Status>;
}

export function Badge({ children, kind = "", title }: { children: ComponentChildren; kind?: string; title?: string }): JSX.Element {
  return <span class={`badge ${kind}`} title={title}>{children}</span>;
}

// Notices

export function Notice({ level = "none", title, children }: { level?: Level; title?: string; children?: ComponentChildren }): JSX.Element {
  return (
    <div class={`notice ${level}`}>
      {level !== "none" && <Icon name={level} />}
      <div>
        {title && <strong>{title}</strong>}
        {children && <div>{children}</div>}
      </div>
    </div>
  );
}

export function Empty({ title, children }: { title: string; children?: ComponentChildren }): JSX.Element {
  return (
    <div class="empty">
      <p class="empty-title">{title}</p>
      {children}
    </div>
  );
}

export function Loading({ what }: { what: string }): JSX.Element {
  return <p class="loading" role="status">Loading {what} …</p>;
}

/** What a page shows while it has no data: that it loads, or why it cannot. */
export function Waiting({ what, error }: { what: string; error: Error | null }): JSX.Element {
  // A banner says what is wrong.
  const until = unreachableSince.value !== null ? "it answers" : leaderlessSince.value === 0 ? "there is a leader" : "";
  if (until) return <p class="loading" role="status">This agent shows {what} once {until}.</p>;
  if (error === null) return <Loading what={what} />;
  if (error instanceof HttpError && error.status === 403) return <Refused what={what} text={error.message} />;
  return (
    <Notice level="bad" title={`Cannot show ${what}`}>
      <p>{errorText(error)}</p>
    </Notice>
  );
}

/** The address stays, so that the page appears once a token allows it. */
function Refused({ what, text }: { what: string; text: string }): JSX.Element {
  return (
    <Notice level="warn" title={`You may not see ${what}`}>
      <p>{text.replace(/\.$/, "")}.</p>
      {access.value !== "off" && <p class="actions"><LoginButton /><Link class="button plain" to="">Go to what you may see</Link></p>}
    </Notice>
  );
}

export function LoginButton(): JSX.Element {
  return <Button icon="user" onClick={() => { loginOpen.value = true; }}>Log in with {token.value ? "another" : "a"} token</Button>;
}

/** A long path breaks behind its slashes first. */
export function PathText({ path }: { path: string }): JSX.Element {
  return <>{path.split(/(?<=\/)/).map((part, at) => <Fragment key={at}>{at > 0 && <wbr />}{part}</Fragment>)}</>;
}

// Copying: browsers offer the clipboard to secure pages only, and this one is usually read over http://192.…

export function CopyButton({ text, what }: { text: string; what: string }): JSX.Element {
  return (
    <Button icon="copy" iconOnly kind="small" onClick={() => void copy(text, what)} title={`Copy ${what}`}>
      Copy {what}
    </Button>
  );
}

/** A command on a line of its own, to copy. It breaks before a flag rather than behind its dash. */
export function Command({ text }: { text: string }): JSX.Element {
  const parts = text.split(/(?<= )(?=-)/).map((part, at) => <span key={at}>{part}</span>);
  return <span class="command"><code class="break">{parts}</code> <CopyButton text={text} what="the command" /></span>;
}

export async function copy(text: string, what: string): Promise<void> {
  let done = false;
  try {
    await navigator.clipboard.writeText(text);
    done = true;
  } catch {
    const field = document.createElement("textarea");
    const opener = document.activeElement as HTMLElement | null;
    field.value = text;
    field.className = "off-screen";
    (document.querySelector("dialog[open]") ?? document.body).append(field);
    field.select();
    done = document.execCommand("copy");
    field.remove();
    opener?.focus();
  }
  toast(done ? `Copied ${what}` : `Could not copy ${what}`, done ? "ok" : "bad");
}

// Toasts

export interface Toast {
  id: number;
  text: string;
  level: Level;
  action?: Action;
}

const toasts = signal<Toast[]>([]);
let toastId = 0;
const TOAST_MS = 6000;
const TOAST_ACTION_MS = 30_000;

/** An action is offered as long as this is seen, and then in the list of what happened in this tab. */
export function toast(text: string, level: Level = "ok", action?: Action): void {
  const id = ++toastId;
  if (action) tell(text, action);
  toasts.value = [...toasts.value.slice(-3), { id, text, level, action }];
  setTimeout(() => dismiss(id), action ? TOAST_ACTION_MS : TOAST_MS);
}

function dismiss(id: number): void {
  toasts.value = toasts.value.filter((each) => each.id !== id);
}

export function perform(action: Action): void {
  toasts.value = toasts.value.filter((each) => each.action !== action);
  withdraw(action);
  action.run();
}

/** Ends every offer to bring back a value of these keys. */
export function withdrawActions(concerns: (key: string) => boolean): void {
  toasts.value = toasts.value.filter(({ action }) => !action?.keys.some(concerns));
  for (const { action } of feed.peek()) if (action?.keys.some(concerns)) withdraw(action);
}

export function Toasts(): JSX.Element {
  return (
    <div class="toasts" role="status" aria-live="polite">
      {toasts.value.map(({ id, text, level, action }) => (
        <div key={id} class={`toast ${level}`}>
          <Icon name={level} />
          <span>{text}</span>
          {action && (
            <button type="button" class="button small" onClick={() => perform(action)}>{action.label}</button>
          )}
          <button type="button" class="button small icon-only" onClick={() => dismiss(id)}>
            <Icon name="bad" />
            <span class="sr-only">Dismiss</span>
          </button>
        </div>
      ))}
    </div>
  );
}

// Dialogs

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

// What a button opens below itself, until something else is used

export function Popup({ title, children }: { title: ComponentChildren; children: ComponentChildren }): JSX.Element {
  const box = useRef<HTMLDetailsElement>(null);
  useEffect(() => {
    const close = (event: Event) => {
      if (box.current?.open && !box.current.contains(event.target as Node)) box.current.open = false;
    };
    document.addEventListener("pointerdown", close);
    document.addEventListener("focusin", close);
    return () => {
      document.removeEventListener("pointerdown", close);
      document.removeEventListener("focusin", close);
    };
  }, []);
  const escape = (event: KeyboardEvent) => {
    if (event.key !== "Escape" || !box.current?.open) return;
    box.current.open = false;
    box.current.querySelector("summary")?.focus();
  };
  return (
    <details class="popup" ref={box} onKeyDown={escape}>
      <summary class="button">{title} <span aria-hidden="true">▾</span></summary>
      {children}
    </details>
  );
}

// Search within a list

export function FilterBox({ label, shown, total }: { label: string; shown: number; total: number }): JSX.Element {
  const value = location_.value.query.get("filter") ?? "";
  return (
    <div class="filter">
      <Icon name="search" />
      <input
        type="search"
        class="filter-input"
        aria-label={label}
        placeholder={label}
        value={value}
        spellcheck={false}
        onInput={(event) => setQuery("filter", event.currentTarget.value)}
      />
      {value && <span class="filter-count" role="status">{shown} of {total}</span>}
    </div>
  );
}

export function Tabs({ tabs, current }: { tabs: { id: string; title: string; to: string }[]; current: string }): JSX.Element {
  const bar = useRef<HTMLElement>(null);
  useEffect(() => {
    // On narrow screens the bar scrolls sideways: the current one should be in sight.
    const tab = bar.current?.querySelector<HTMLElement>("[aria-current]");
    if (bar.current && tab) bar.current.scrollLeft = tab.offsetLeft - bar.current.offsetLeft - 40;
  }, [current]);
  return (
    <nav class="tabs" aria-label="Sections of this page" ref={bar}>
      {tabs.map(({ id, title, to }) => (
        <Link key={id} to={to} class="tab" aria-current={id === current ? "page" : undefined}>{title}</Link>
      ))}
    </nav>
  );
}

/** Facts as term and value. */
export function Facts({ facts }: { facts: [string, ComponentChildren][] }): JSX.Element {
  return (
    <dl class="facts">
      {facts.map(([term, value]) => (
        <div key={term}>
          <dt>{term}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
