// What the person chose, kept in the browser. A browser that keeps nothing works too.
import { effect, signal } from "@preact/signals";

export function load(store: () => Storage, name: string): string {
  try {
    return store().getItem(name) ?? "";
  } catch {
    return "";
  }
}

export function save(store: () => Storage, name: string, value: string): void {
  try {
    if (value) store().setItem(name, value);
    else store().removeItem(name);
  } catch {
    // Storage is off or full: the choice holds until the tab is closed.
  }
}

export const local = () => window.localStorage;
export const session = () => window.sessionStorage;

function setting(name: string, initial = "") {
  const kept = signal(load(local, `pyconsul:${name}`) || initial);
  effect(() => save(local, `pyconsul:${name}`, kept.value === initial ? "" : kept.value));
  return kept;
}

/** A list of texts that this browser keeps, or this tab. */
export function kept<T extends string>(name: string, store = local) {
  const read = (): T[] => {
    try {
      const found: unknown = JSON.parse(load(store, `pyconsul:${name}`) || "[]");
      return Array.isArray(found) ? found.filter((each): each is T => typeof each === "string") : [];
    } catch {
      return []; // written by something else: begun again
    }
  };
  const list = signal<T[]>(read());
  effect(() => save(store, `pyconsul:${name}`, list.value.length > 0 ? JSON.stringify(list.value) : ""));
  window.addEventListener("storage", ({ key }) => {
    if (key === `pyconsul:${name}`) list.value = read(); // another tab has changed it
  });
  return list;
}

/** "system", "light" or "dark". */
export const theme = setting("theme", "system");
/** Whether pages follow changes by themselves: "on" or "off". */
export const liveDefault = setting("live", "on");
export const shortcuts = setting("shortcuts", "on");
/** The tree of folders beside keys: "on" or "off". */
export const treeShown = setting("tree", "off");
export const wrap = setting("wrap", "on");
export const expectedEngines = setting("expected-engines");
/** The page that the content path alone leads to: "overview" or "services", as in Consul. */
export const startPage = setting("start", "overview");
/** Size of the letters of values: "normal" or "large". */
export const codeSize = setting("code-size", "normal");
/** Whether the overview lists what is still to do: "on" or "off". */
export const checklist = setting("checklist", "on");
/** What the keys of docker begin with; found by looking when empty. */
export const dockerPrefix = setting("docker-prefix");

export const TOKEN = "pyconsul:token";
/** The browser has the time of the last logout under this name, and each tab that of the last one that it knows of. */
export const LAST_LOGOUT = "pyconsul:logout";
/** Marks a tab that does not share the login that the browser keeps. */
export const APART = "pyconsul:apart";

/** All that passes from the page of an ended login to the page that is loaded in its place (logout.ts). */
export interface Handover {
  /** The next token; "" for none. */
  token: string;
  /** The next token is used beside the one that the browser keeps. */
  apart?: boolean;
  message: string;
  /** The titles of the jobs that were stopped. */
  stopped: string;
  /** The fields of the open form. */
  typed?: Map<string, unknown>;
  /** After a later logout, the handover is void. */
  lastLogout: string;
}

const offered = (history.state as { handover?: Handover } | null)?.handover;
export const handover = offered?.lastLogout === load(local, LAST_LOGOUT) ? offered : undefined;

/** A tab that was on another site during a logout cannot tell whose login has ended, so it ends its own too. */
function catchUpWithLogout(): boolean {
  const last = load(local, LAST_LOGOUT) || "never";
  const ended = ![last, ""].includes(load(session, LAST_LOGOUT));
  if (ended) {
    for (const name of Object.keys(session())) if (name.startsWith("pyconsul:")) save(session, name, "");
    save(session, TOKEN, handover?.token ?? "");
    // A tab that was logged out must not slip into a login that somebody has begun in another tab.
    if (load(local, TOKEN) && (handover?.apart || !handover?.token)) save(session, APART, "yes");
  }
  save(session, LAST_LOGOUT, last);
  return ended;
}

/** Whether this is the first load of the page since a login has ended. */
export const afterLogout = catchUpWithLogout();

export const isApart = (): boolean => load(session, APART) !== "";
export const storedToken = (): string => load(session, TOKEN) || (isApart() ? "" : load(local, TOKEN));

/** The ACL token: for this tab only, unless the person asked to keep it. Once it is set, only a new page has another. */
export const token = signal(handover?.token ?? storedToken());
export const isTokenKept = (): boolean => token.value !== "" && load(local, TOKEN) === token.value;

/** Whether the dialog that asks for a token is shown. */
export const loginOpen = signal(false);

effect(() => {
  const chosen = theme.value;
  document.documentElement.dataset.theme = chosen === "light" || chosen === "dark" ? chosen : "system";
});
effect(() => {
  document.documentElement.dataset.codeSize = codeSize.value;
});
