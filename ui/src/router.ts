// The address bar as state: the current route, moving to another, and what asks before the page is left.
import { signal } from "@preact/signals";
import { useLayoutEffect, useRef } from "preact/hooks";
import { onceThere } from "./later";
import { findRoute, type Route } from "./paths";

const root = document.documentElement;
const contentPath = root.dataset.contentPath ?? "/ui/";
/** Of the agent that serves the web UI. */
export const ownDatacenter = root.dataset.datacenter ?? "";

interface Location {
  route: Route;
  query: URLSearchParams;
  path: string;
}

interface Saved {
  at: number;
  scroll?: number;
  /** For the next load, which removes it at once. Unlike the browser's storage, this place is never turned off. */
  handover?: unknown;
}

interface Leaving {
  question: string;
  go: () => void;
  stay?: () => void;
  title?: string;
  confirm?: string;
}

let position = 0;
/** Returns a question to ask before leaving, or "" when nothing would be lost. */
let guard: (() => string) | null = null;
export const leaving = signal<Leaving | null>(null);
/** Counts the pages that were shown. A page that the user comes back to is a new one. */
export const visit = signal(0);
/** Counts the times that the user has decided to leave a page, which may stay on the screen until the next one has loaded. */
export const departures = signal(0);
/** How many writes have been sent and are not answered yet. */
export const unanswered = signal(0);
export const location_ = signal<Location>(read());
/**
 * The datacenter that is shown until the next load: another datacenter is loaded as a page of its own, so that nothing that
 * was read here is taken for something of there, and nothing that goes on here is written there.
 */
export const datacenter = datacenterOf(location_.peek().route) ?? ownDatacenter;
export const isElsewhere = ownDatacenter !== "" && datacenter !== ownDatacenter;
/** What answers. */
export const source = isElsewhere ? `${datacenter} through ${window.location.host}` : window.location.host;

function read(): Location {
  const path = window.location.pathname.startsWith(contentPath)
    ? window.location.pathname.slice(contentPath.length)
    : "";
  const query = new URLSearchParams(window.location.search);
  const found = findRoute(path, query, window.location.hash);
  if (found.moved !== undefined) {
    const search = found.moved.includes("?") || window.location.hash.startsWith("#/") ? "" : window.location.search;
    history.replaceState(history.state, "", contentPath + found.moved + search);
  }
  return { route: found.route, query: new URLSearchParams(window.location.search), path: window.location.pathname };
}

function datacenterOf(route: Route): string | undefined {
  return "dc" in route ? route.dc : undefined;
}

export function href(path: string): string {
  return contentPath + path;
}

/** While its component is there, `ask` gives the question before the page is left; null: nothing would be lost. */
export function useGuard(ask: (() => string) | null): void {
  const latest = useRef(ask);
  latest.current = ask;
  useLayoutEffect(() => {
    if (!ask) return undefined;
    const own = (guard = () => latest.current?.() ?? "");
    return () => {
      if (guard === own) guard = null;
    };
  }, [ask !== null, location_.value]);
}

function questionNow(): string {
  const question = guard?.() ?? "";
  return question && unanswered.peek() > 0 ? "Your change has been sent, and leaving does not take it back. A message will say whether it was stored." : question;
}

function askToLeave(question: string, move: () => void): void {
  const go = () => {
    departures.value++;
    move();
  };
  leaving.value = { question, go };
}

/** Shows another path (below the content path); asks first when something would be lost. */
export function go(path: string, replace = false): void {
  const question = questionNow();
  if (question) askToLeave(question, () => goUnasked(path, replace));
  else goUnasked(path, replace);
}

export function goUnasked(path: string, replace: boolean): void {
  guard = null;
  if ((datacenterOf(findRoute(path.split("?")[0], new URLSearchParams(), "").route) ?? datacenter) !== datacenter) {
    window.location.assign(href(path));
    return;
  }
  if (replace) history.replaceState({ at: position } satisfies Saved, "", href(path));
  else {
    saveScroll();
    position++;
    history.pushState({ at: position } satisfies Saved, "", href(path));
  }
  arrive(0, !replace);
}

/** Whether the user agrees to lose what the question names, by default what leaving the page would lose. */
export function agreed(question = guard?.() ?? "", wording?: Pick<Leaving, "title" | "confirm">): Promise<boolean> {
  return new Promise((resolve) => {
    if (question) leaving.value = { ...wording, question, go: () => resolve(true), stay: () => resolve(false) };
    else resolve(true);
  });
}

/** Loads the page anew, without asking. */
export function reloadWith(handover: unknown): void {
  guard = null;
  try {
    history.replaceState({ at: position, handover } satisfies Saved, "");
  } finally {
    window.location.reload();
  }
}

/** Changes the query string in place: it is state of the page that a link or a reload should keep. */
export function setQuery(name: string, value: string): void {
  setQueries({ [name]: value });
}

export function setQueries(values: Record<string, string>): void {
  const search = queryWith(values);
  history.replaceState(history.state, "", window.location.pathname + search);
  location_.value = { ...location_.value, query: new URLSearchParams(search) };
}

/** The current query string with these parameters changed, and without the empty ones among them. */
export function queryWith(values: Record<string, string>): string {
  const query = new URLSearchParams(window.location.search);
  for (const [name, value] of Object.entries(values)) {
    if (value) query.set(name, value);
    else query.delete(name);
  }
  const text = query.toString();
  return text && `?${text}`;
}

function saveScroll(): void {
  history.replaceState({ ...history.state, at: position, scroll: window.scrollY } satisfies Saved, "");
}

function arrive(scroll: number, focus: boolean): void {
  const next = read();
  if (next.path !== location_.peek().path) visit.value++;
  location_.value = next;
  // Lists fill up after the page is drawn: the position can be restored once the page is long enough.
  requestAnimationFrame(() => onceThere(() => {
    window.scrollTo(0, scroll);
    return Math.abs(window.scrollY - scroll) <= 2;
  }));
  if (focus) focusPage();
}

/** To the field that a page is for, if it has one, unless the person has gone on before the page is drawn. */
function focusPage(): void {
  const main = document.querySelector<HTMLElement>("main");
  main?.focus({ preventScroll: true });
  const arrived = document.activeElement === main; // not while a dialog is open
  requestAnimationFrame(() => {
    if (arrived && document.activeElement !== main) return;
    (main?.querySelector<HTMLElement>("[autofocus]") ?? main)?.focus({ preventScroll: true });
  });
}

export function startRouter(): void {
  history.scrollRestoration = "manual";
  const state = history.state as Saved | null;
  position = state?.at ?? 0;
  history.replaceState({ at: position, scroll: state?.scroll } satisfies Saved, "");
  if (state?.scroll) arrive(state.scroll, false);
  window.addEventListener("popstate", (event) => {
    const saved = event.state as Saved | null;
    const question = questionNow();
    if (question) {
      const back = (saved?.at ?? 0) < position ? 1 : -1;
      const quiet = guard;
      guard = null;
      history.go(back);
      window.addEventListener(
        "popstate",
        () => {
          guard = quiet;
          askToLeave(question, () => { guard = null; history.go(-back); });
        },
        { once: true },
      );
      return;
    }
    guard = null;
    position = saved?.at ?? 0;
    arrive(saved?.scroll ?? 0, true);
  });
  window.addEventListener("beforeunload", (event) => {
    saveScroll();
    departures.value++;
    if (guard?.()) event.preventDefault();
  });
  document.addEventListener("click", (event) => {
    if (event.defaultPrevented || event.button !== 0 || event.metaKey || event.ctrlKey || event.shiftKey || event.altKey) return;
    const link = (event.target as Element).closest?.("a");
    if (!link || link.target || link.hasAttribute("download") || link.origin !== window.location.origin) return;
    const path = link.getAttribute("href") ?? "";
    if (!path.startsWith(contentPath)) return;
    event.preventDefault();
    go(path.slice(contentPath.length));
  });
}
