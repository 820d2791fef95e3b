// What every page needs to know about the cluster: who leads, which datacenters there are, how old the data is.
import { computed, effect, signal } from "@preact/signals";
import { HttpError, ServersSilentError, call, unreachableSince } from "./api";
import { visible } from "./live";
import { askAgain } from "./permissions";
import { datacenter, isElsewhere } from "./router";

const PACE_MS = 3000;
const PACE_TROUBLE_MS = 1000;
/** Datacenters come and go more rarely than leaders. */
const LOOKS_PER_LIST = 5;
const RETRY_MAX_MS = 10_000;
/** A change of leaders that this tab sees takes a moment; only a longer absence is worth a banner. */
const CHANGE_MS = 2000;

/** RPC address of the leader, "" when there is none, null before the first answer. */
export const leader = signal<string | null>(null);
/** Since when (ms) there is none; 0 if this server has not heard of one since its start. null while one leads. */
export const leaderlessSince = signal<number | null>(null);

interface Leaderless {
  Cause: string;
  Remedy: string;
  /** What `Remedy` speaks of; "" if there is none. */
  Command: string;
}

/** What the servers say to having no leader; null before they did. */
export const whyLeaderless = signal<Leaderless | null>(null);
/** The last leader was seen by this tab, so another may follow soon. */
let changing = false;
/** The nearest first. */
export const datacenters = signal<string[]>([]);
export const retryAt = signal(0);
export const now = signal(Date.now());

export const noLeader = computed(
  () => leaderlessSince.value !== null && (!changing || now.value - leaderlessSince.value >= CHANGE_MS),
);

/** What the pages show may no longer be true, and nothing brings it up to date. A banner says why. */
export const isOutdated = computed(() => unreachableSince.value !== null || noLeader.value);

/** Why writing is impossible at the moment; "" when it is possible. */
export const readOnlyReason = computed(() => {
  if (unreachableSince.value !== null) return "The agent cannot be reached";
  return noLeader.value ? "The cluster has no leader, so nothing can be written" : "";
});

let retry: () => void = () => undefined;
export const retryNow = () => retry();

const NO_SERVER: Leaderless = {
  Cause: "This agent is no server, and it reaches none.",
  Remedy: "Start the servers, or let the agent join them",
  Command: "pyconsul join ADDRESS",
};

const SILENT_SERVERS: Leaderless = {
  Cause: "This agent works, but the servers do not answer it.",
  Remedy: "Look whether they hang, and whether the network to them is cut.",
  Command: "",
};

/** Of an answer that only servers give: `instead` from an agent that is none and gets no answer from one. */
async function ofServers<T>(path: string, instead: (error: HttpError) => T): Promise<T> {
  try {
    return (await call<T>("GET", path)).data;
  } catch (error) {
    if (error instanceof ServersSilentError || (error instanceof HttpError && error.status === 500)) return instead(error);
    throw error;
  }
}

/** Of another datacenter, if it does not tell more itself. */
function silence(text: string): Leaderless {
  if (text) return { Cause: `Its servers do not answer: ${text}.`, Remedy: "Look whether they run, and whether the servers here reach them.", Command: "" };
  return { Cause: "Its servers choose one, or too few of them are alive.", Remedy: "Its own agents know more.", Command: "" };
}

async function askForLeader(): Promise<void> {
  const askedAt = Date.now();
  let failure: HttpError | undefined;
  const found = await ofServers("status/leader", (error) => {
    failure = error;
    return "";
  });
  if (found) leaderlessSince.value = null;
  else if (leaderlessSince.value === null) {
    changing = leader.value !== null;
    leaderlessSince.value = changing ? askedAt : 0;
    if (!changing) void askLastLeaderSeen();
  }
  leader.value = found;
  // An agent whose servers hang goes back and forth between waiting for them and giving them up.
  const isSilent = failure instanceof ServersSilentError || whyLeaderless.value === SILENT_SERVERS;
  const unknown = isElsewhere ? silence(failure?.message ?? "") : isSilent ? SILENT_SERVERS : NO_SERVER;
  whyLeaderless.value = found ? null : failure ? unknown : await ofServers("status/leaderless", () => unknown);
}

/** Asks when this server last heard of a leader, for a page that was opened later. One that never did takes seconds. */
async function askLastLeaderSeen(): Promise<void> {
  try {
    const { lastContact } = await call("GET", "catalog/service/consul", { query: { stale: "" } });
    if (leaderlessSince.value === 0) leaderlessSince.value = Date.now() - lastContact;
  } catch {
    // It never did, so it has nothing to answer with; or it cannot be reached, which unreachableSince shows.
  }
}

async function listDatacenters(): Promise<void> {
  const found = await ofServers("catalog/datacenters", () => datacenters.value);
  if (found.join() !== datacenters.value.join()) datacenters.value = found;
}

export function startMonitor(): void {
  let failures = 0;
  let looks = 0;
  let timer = 0;
  let running = false;
  const look = async () => {
    if (running) return;
    running = true;
    clearTimeout(timer);
    try {
      const listing = (looks++ % LOOKS_PER_LIST === 0 || datacenters.value.length === 0) && listDatacenters();
      if (isElsewhere) await listing;
      await Promise.all([listing, (!isElsewhere || datacenters.value.includes(datacenter)) && askForLeader()]);
      askAgain();
      failures = 0;
    } catch {
      failures++; // shown through unreachableSince
    }
    running = false;
    const pace = failures
      ? Math.min(PACE_TROUBLE_MS * 2 ** (failures - 1), RETRY_MAX_MS)
      : leaderlessSince.value !== null
        ? PACE_TROUBLE_MS
        : PACE_MS;
    retryAt.value = Date.now() + pace;
    if (visible.value) timer = window.setTimeout(look, pace);
  };
  retry = () => void look();
  effect(() => {
    if (visible.value) void look();
    else clearTimeout(timer);
  });
  window.addEventListener("online", retry);
  setInterval(() => {
    if (visible.value) now.value = Date.now();
  }, 1000);
}
