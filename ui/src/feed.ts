// What changed while this tab was open, newest first.
import { effect, signal } from "@preact/signals";
import { leader } from "./cluster";
import { unreachableSince } from "./api";
import { seesAll } from "./coverage";
import type { Docker } from "./docker";
import type { Member } from "./members";
import { fatePhrase } from "./members";

/** What a message offers to do, once. */
export interface Action {
  label: string;
  run: () => unknown;
  /** The keys whose former values it holds. */
  keys: string[];
}

export interface Change {
  id: number;
  at: number;
  text: string;
  action?: Action;
}

const KEPT = 200;
/** Each may hold what was deleted. */
const ACTIONS_KEPT = 8;
export const feed = signal<Change[]>([]);
let id = 0;

export function tell(text: string, action?: Action): void {
  const before = feed.peek();
  const old = action && before.filter((each) => each.action)[ACTIONS_KEPT - 1]?.action;
  if (old) withdraw(old);
  feed.value = [{ id: ++id, at: Date.now(), text, action }, ...feed.peek()].slice(0, KEPT);
}

/** What was done, or is not offered any more. */
export function withdraw(action: Action): void {
  feed.value = feed.peek().map((each) => (each.action === action ? { ...each, action: undefined } : each));
}

/** Compares named things with how they were the last time. */
function follow(what: (name: string) => [appeared: string, gone: string]): (names: string[]) => void {
  let before: Set<string> | null = null;
  return (names) => {
    const after = new Set(names);
    if (before) {
      for (const name of after) if (!before.has(name)) tell(what(name)[0]);
      for (const name of before) if (!after.has(name)) tell(what(name)[1]);
    }
    before = after;
  };
}

const engines = follow((name) => [`Engine ${name} registered`, `Engine ${name} is not registered any more`]);
const networks = follow((name) => [`Network ${name} was created`, `Network ${name} was removed`]);
const endpoints = follow((name) => [`Endpoint ${name} appeared`, `Endpoint ${name} is gone`]);
const members = follow((name) => [`Member ${name}`, ""]);

/** What the token may not see any more has not been removed. */
export function followDocker(docker: Docker): void {
  if (!docker.complete || !seesAll(docker.ofEngines.of)) return;
  engines(docker.engines.map(({ address }) => address));
  networks(docker.networks.map(({ name }) => name));
  endpoints(docker.endpoints.map(({ name, network }) => `${name} in ${network}`));
}

export function followMembers(list: Member[], fateOf: (member: Member) => string): void {
  if (!list.every(fateOf)) return;
  const seen = feed.peek().length;
  members(list.map((member) => `${member.Name} ${fatePhrase(fateOf(member))}`));
  if (feed.peek().length !== seen) feed.value = feed.peek().filter(({ text }) => text !== "");
}

let last: string | null = null;
let lost = false;
effect(() => {
  const current = leader.value;
  if (current !== null && last !== null && current !== last) tell(current ? `${current} leads now` : "The leader is gone");
  if (current !== null) last = current;
});
effect(() => {
  const gone = unreachableSince.value !== null;
  if (gone !== lost) tell(gone ? "The agent cannot be reached" : "The agent answers again");
  lost = gone;
});
