// Small building blocks that all pages share.
import { Fragment } from "preact";
import type { AnchorHTMLAttributes, ComponentChildren, JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import { withoutControls } from "./bidi";
import { readOnlyReason } from "./cluster";
import { Icon, type IconName, type Level } from "./icons";
import { type Permission, may, mayWrite } from "./permissions";
import { href } from "./router";
import { toast } from "./toasts";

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

export interface ButtonProps {
  icon?: IconName;
  children: ComponentChildren;
  onClick: (event: MouseEvent) => void;
  kind?: "primary" | "danger" | "plain" | "small";
  /** Only the icon is shown, the text is its name. */
  iconOnly?: boolean;
  /**
   * It changes something in the cluster: off while nothing can be written, and not there where that is refused. With
   * a permission, if it needs another than the page.
   */
  writes?: boolean | Permission;
  disabled?: boolean;
  /** Whether its action runs. A button that has this keeps the focus while it is off, and its action ignores the clicks. */
  busy?: boolean;
  title?: string;
  pressed?: boolean;
  id?: string;
}

export const isPermitted = (writes: true | Permission): boolean => (writes === true ? mayWrite.value : may(...writes)) === true;

export function Button({ icon, children, onClick, kind = "plain", iconOnly, writes, disabled, busy, title, pressed, id }: ButtonProps): JSX.Element | null {
  if (writes && !isPermitted(writes)) return null;
  const reason = writes ? readOnlyReason.value : "";
  const off = disabled || busy || reason !== "";
  return (
    <button
      type="button"
      id={id}
      class={`button ${kind} ${iconOnly ? "icon-only" : ""}`}
      onClick={onClick}
      disabled={off && busy === undefined}
      aria-disabled={off || undefined}
      aria-busy={busy || undefined}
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

export type { Level };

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
