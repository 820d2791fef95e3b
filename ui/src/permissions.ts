// What this person may do, as the agent answers it. What is refused is neither offered nor asked for.
import { computed, effect, signal } from "@preact/signals";
import { type Answer, HttpError, call, lastRefusalAt, partly } from "./api";
import { NETWORK_KEYS, prefixInUse } from "./docker-prefix";
import type { Route } from "./paths";
import { isElsewhere, location_, visit } from "./router";
import { token } from "./settings";

type Access = "unknown" | "off" | "on" | "closed";

/** What the agent wrote into index.html; nothing, if another program serves the web UI. */
const TOLD: Record<string, Access> = { open: "off", "read-only": "closed", "by-token": "on" };
const told: Access = TOLD[document.documentElement.dataset.access ?? ""] ?? "unknown";

/** "off": there is no access control; "closed": this agent takes no writes from here; "unknown": not told yet. */
export const access = signal<Access>(told);
/** The agent does not know the token that the web UI uses, so it refuses everything. */
export const tokenUnknown = signal(false);

/** False with Consul's servers and older ones, which answer a question about a prefix for that one name. */
export const answersForPrefixes = signal(false);

/** A permission, as in "key:read", and on what. "read-prefix" asks about all names that begin so. */
export type Permission = [string, string?];

const RETRY_MS = 2000;
const FRESH_MS = 10_000;
/** After a refusal, which may mean that the token has ended. */
const FRESH_AFTER_REFUSAL_MS = 1000;
/** Any question tells whether the agent knows the token. */
const ANY_QUESTION = "operator:read ";
const AT_ONCE_MAX = 64;
const UNANSWERED = [401, 403, 404, 405, 501];

const answers = signal<ReadonlyMap<string, boolean>>(new Map());
const asked = new Set<string>();
let askedAt = 0;
let queued: string[] = [];

/** Whether the permission (as in "key:write") on something is given; undefined until the agent has said so. */
export function may(permission: string, segment = ""): boolean | undefined {
  if (access.value === "off") return true;
  if (access.value === "closed") return !permission.includes(":write");
  if (tokenUnknown.value) return false;
  const question = `${permission} ${segment}`;
  if (!asked.has(question)) queue([question]);
  return answers.value.get(question);
}

/** Like `may`, once the agent has answered. */
export function allowed(permission: string, segment = ""): Promise<boolean> {
  return new Promise((resolve) => {
    const stop = effect(() => {
      const answer = may(permission, segment);
      if (answer === undefined) return;
      resolve(answer);
      queueMicrotask(() => stop());
    });
  });
}

function queue(questions: string[]): void {
  if (queued.length === 0) queueMicrotask(() => void ask());
  queued.push(...questions);
  for (const question of questions) asked.add(question);
}

/** What was answered a while ago may be different now, and the token may have ended. */
export function askAgain(freshMs = FRESH_MS): void {
  if (["on", "unknown"].includes(access.peek()) && Date.now() - askedAt > freshMs) queue(asked.size > 0 ? [...asked] : [ANY_QUESTION]);
}

/** Pages are drawn again only if an answer is new. */
function record(questions: string[], answerTo: (question: string, at: number) => boolean): void {
  const changed = questions.map((question, at): [string, boolean] => [question, answerTo(question, at)]).filter(([question, answer]) => answers.peek().get(question) !== answer);
  if (changed.length > 0) answers.value = new Map([...answers.peek(), ...changed]);
}

interface Decision {
  Allow: boolean;
  Prefix?: boolean;
}

/** Policies can be limited to datacenters, so the one that is shown decides. If it cannot tell, the agent's own does. */
async function authorize(questions: string[]): Promise<Answer<Decision[]>> {
  const body = JSON.stringify(questions.map((question) => {
    const [, resource, level, segment] = question.match(/^(.*?):(\S+) (.*)$/s) as string[];
    return { Resource: resource, Segment: segment, ...(level === "read-prefix" ? { Access: "read", Prefix: true } : { Access: level }) };
  }));
  const there = isElsewhere && await call<Decision[]>("POST", "internal/acl/authorize", { body, accept: [...UNANSWERED, 400, 500] });
  return there && there.status === 200 ? there : call("POST", "internal/acl/authorize", { body, accept: UNANSWERED, local: true });
}

/** Everything that was wanted since the last time, in one request. */
async function ask(): Promise<void> {
  const questions = queued.slice(0, AT_ONCE_MAX);
  queued = queued.slice(AT_ONCE_MAX);
  if (queued.length > 0) queueMicrotask(() => void ask());
  const current = token.peek();
  askedAt = Date.now();
  try {
    const { data, status } = await authorize(questions);
    if (token.peek() !== current) return;
    if (status === 200) {
      access.value = "on";
      if (data.some(({ Prefix }) => Prefix)) answersForPrefixes.value = true;
      record(questions, (_, at) => data[at].Allow);
      tokenUnknown.value = false;
    } else if (status === 403) {
      access.value = current || told === "on" ? "on" : "closed";
      tokenUnknown.value = current !== "";
      // Without a token nothing is allowed under this name; somebody may still log in.
      if (!current) record(questions, () => false);
    } else access.value = "off";
  } catch (error) {
    if (token.peek() !== current) return;
    // A banner says that the agent is gone.
    if (!(error instanceof HttpError)) setTimeout(() => token.peek() === current && queue(questions), RETRY_MS);
    // The agent cannot tell now. Until it can, pages try what it has not refused before.
    else {
      answersForPrefixes.value = false;
      record(questions, (question) => answers.peek().get(question) ?? true);
    }
  }
}

/** What the buttons of a page need that change something, unless they say it themselves. */
function permissionOf(route: Route, query: URLSearchParams): Permission | null {
  switch (route.page) {
    case "folder": return ["key:write", route.prefix];
    case "create": return ["key:write", route.prefix + (query.get("name") ?? "")];
    case "key":
    case "guess": return ["key:write", route.key];
    case "docker": return ["key:write", prefixInUse.value + NETWORK_KEYS];
    case "node": return route.tab === "lock-sessions" ? ["session:write", route.name] : null; // its actions name their own
    case "intentions": return ["intention:write-any"];
    case "acls": return ["acl:write"];
    default: return null; // nothing is written there, or the permission depends on a name
  }
}

/** Whether something may be written where the page is; undefined until the agent has said so. */
export const mayWrite = computed(() => {
  const permission = permissionOf(location_.value.route, location_.value.query);
  return permission === null ? access.value !== "closed" : may(...permission);
});

/** Why nothing can be written here; "" when something can. */
export const refusal = computed(() => {
  if (mayWrite.value !== false) return "";
  return access.value === "closed"
    ? "This agent takes no changes from this address"
    : `${token.value ? "The token that this page uses" : "Without a token this page"} may not write here`;
});

/** Forgets the answers for another token; asks again on another page, because permissions can change. */
export function startPermissions(): void {
  let last = token.peek();
  effect(() => {
    const current = token.value;
    void visit.value;
    partly.value = false;
    if (current !== last) {
      asked.clear();
      answers.value = new Map();
      tokenUnknown.value = false;
    } else if (answers.peek().size > 0) askAgain();
    last = current;
  });
  effect(() => {
    if (lastRefusalAt.value > 0) askAgain(FRESH_AFTER_REFUSAL_MS);
  });
}
