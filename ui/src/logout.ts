// The one way out of a login, whether another follows or not. Every tab of the login drops what it has stored and loads
// the page anew, so that nothing that was read or offered for undo remains, wherever the page holds it.
import { forgetDrafts } from "./drafts";
import { chooseAgain, forgetFirstPage } from "./first-page";
import { jobs } from "./jobs";
import { reloadWith } from "./router";
import { APART, type Handover, LAST_LOGOUT, TOKEN, isApart, isTokenKept, load, local, save, session, storedToken, token } from "./settings";
import { toast } from "./toasts";
import { typedFields } from "./typed";

interface Logout {
  time: string;
  secrets: string[];
  /** If another login follows, open forms keep their text. This is then its token if the browser keeps that, and else "". */
  next?: string;
}

/** Open tabs are told which tokens were logged out, so that a tab with another token can go on. */
const channel = new BroadcastChannel("pyconsul:logout");
const RECENT = "pyconsul:recent";
const LOGGED_OUT = { token: "", message: "Logged out" };
let seen = load(local, LAST_LOGOUT);

/** Whether the browser keeps a token that a logout in this tab leaves alone. */
export const leavesKeptToken = (): boolean => isApart() && load(local, TOKEN) !== "" && !isTokenKept();

export function logOut(): void {
  if (leavesKeptToken()) return endInThisTab({ token: "", message: "Logged out of this tab only. The browser still keeps a token, with which other tabs and new ones are logged in." });
  endInOtherTabs(tokensInUse());
  save(local, TOKEN, "");
  endInThisTab(LOGGED_OUT);
}

/** Ends the login of this tab and the one that the browser keeps, unless they have this token. */
export function logIn(secret: string, keep: boolean, message: string): void {
  const ending = tokensInUse().filter((each) => each !== secret);
  save(local, TOKEN, keep ? secret : "");
  if (ending.length > 0) {
    endInOtherTabs(ending, keep ? secret : "");
    return endInThisTab({ token: secret, message, typed: typedFields });
  }
  save(session, TOKEN, secret);
  save(session, APART, "");
  token.value = secret;
  toast(message);
  void chooseAgain();
}

/** Leaves the other tabs, and the token that the browser keeps, as they are. */
export function logInThisTab(secret: string, message: string): void {
  if (!load(local, TOKEN)) save(local, RECENT, "");
  endInThisTab({ token: secret, apart: true, message, typed: typedFields });
}

const tokensInUse = () => [token.peek(), load(local, TOKEN)].filter(Boolean);

function endInOtherTabs(secrets: string[], next?: string): void {
  const time = String(Date.now());
  save(local, RECENT, "");
  save(local, LAST_LOGOUT, time);
  channel.postMessage({ time, secrets, next } satisfies Logout);
}

function endInThisTab(next: Omit<Handover, "stopped" | "lastLogout">, lastLogout = load(local, LAST_LOGOUT)): void {
  save(session, TOKEN, "");
  save(session, LAST_LOGOUT, "now"); // which the next load does not take for the browser's time
  forgetFirstPage();
  reload({ ...next, lastLogout, stopped: jobs.peek().map((job) => job.title()).join(", ") });
}

function reload(handover?: Handover): void {
  document.body.replaceChildren();
  // No question about unsaved work may keep the old page alive.
  jobs.value = [];
  forgetDrafts();
  reloadWith(handover);
}

channel.onmessage = ({ data: { time, secrets, next } }: MessageEvent<Logout>) => {
  if (secrets.includes(token.peek())) {
    if (next === undefined) return endInThisTab(LOGGED_OUT, time);
    const message = next ? "Logged in with the token of another tab" : "Logged out by a login in another tab";
    return endInThisTab({ token: next, message, typed: typedFields }, time);
  }
  seen = time;
  save(session, LAST_LOGOUT, time);
};

// Back can bring a whole page out of the browser's memory, with its token.
window.addEventListener("pageshow", ({ persisted }) => {
  if (persisted && (load(local, LAST_LOGOUT) !== seen || (token.peek() && storedToken() !== token.peek()))) reload();
});
