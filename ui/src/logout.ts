// Logging out. Every tab of the login drops what it has stored and loads the page anew, so that nothing that was read,
// typed or offered for undo remains, wherever the page holds it.
import { forgetFirstPage } from "./first-page";
import { jobs } from "./jobs";
import { recent } from "./places";
import { setGuard } from "./router";
import { LAST_LOGOUT, STOPPED_WORK, TOKEN, load, local, save, session, token } from "./settings";

/** Open tabs are told which tokens were logged out, so that a tab with another token can go on. */
const channel = new BroadcastChannel("pyconsul:logout");
let seen = load(local, LAST_LOGOUT);

export function logOut(): void {
  const time = String(Date.now());
  // The kept token ends too, or the reloaded page would be logged in with it.
  const secrets = [token.peek(), load(local, TOKEN)].filter(Boolean);
  save(local, TOKEN, "");
  recent.value = [];
  save(local, LAST_LOGOUT, time);
  channel.postMessage({ time, secrets });
  endLogin();
}

function endLogin(): void {
  save(session, TOKEN, "");
  save(session, LAST_LOGOUT, "now"); // which the next load does not take for the browser's time
  save(session, STOPPED_WORK, jobs.peek().map((job) => job.title()).join(", "));
  forgetFirstPage();
  reload();
}

function reload(): void {
  document.body.replaceChildren();
  // No question about unsaved work may keep the old page alive.
  setGuard(null);
  jobs.value = [];
  window.location.reload();
}

channel.onmessage = ({ data: { time, secrets } }: MessageEvent<{ time: string; secrets: string[] }>) => {
  if (secrets.includes(token.peek())) return endLogin();
  seen = time;
  save(session, LAST_LOGOUT, time);
};

// Back can bring a whole page out of the browser's memory, with its token.
window.addEventListener("pageshow", ({ persisted }) => {
  if (persisted && load(local, LAST_LOGOUT) !== seen) reload();
});
