// Requests to the agent: exact integers, the token, errors in words, and whether the agent can be reached at all.
import { signal } from "@preact/signals";
import { datacenter, ownDatacenter, source } from "./router";
import { token } from "./settings";

export class HttpError extends Error {
  constructor(readonly status: number, text: string) {
    super(text.trim() || `the agent answered ${status}`);
  }
}

/** The agent did not answer. */
export class UnreachableError extends Error {}

/** The agent answers other requests, but not this one: it waits for the servers. */
export class ServersSilentError extends HttpError {
  constructor() {
    super(504, "The servers did not answer in time");
  }
}

export interface Answer<T> {
  data: T;
  status: number;
  index: number;
  knownLeader: boolean;
  lastContact: number;
  /** Things are missing, or may be, because the token may not see them. */
  partial: boolean;
  /** What was carried out, but has no effect. */
  warnings: string[];
  /** Of a page of keys: the `after` of the next page, one character for each byte; "" on the last. */
  next: string;
}

export interface CallOptions {
  query?: Record<string, string | number | string[] | undefined>;
  body?: BodyInit;
  signal?: AbortSignal;
  /** Seconds that the agent may wait for a change before it answers. */
  wait?: number;
  /** How long the endpoint itself takes, which is no sign of a stuck agent. */
  takesSeconds?: number;
  /** Statuses besides 2xx whose body is data. */
  accept?: number[];
  /** Instead of the one that the web UI uses. */
  token?: string;
  /** Asks the agent's own datacenter, whichever is shown. */
  local?: boolean;
  /** The page does not show its answer, so nothing is hidden from the page if the answer is `partial`. */
  aside?: boolean;
}

/** A read whose answer does not begin for so long is given up. Writes are not: they may still happen. */
const ANSWER_MS = 10_000;
/** When a read is so late, the agent is probed, to tell whether it hangs itself or waits for the servers. */
const LATE_MS = 2000;
/** An agent answers this by itself, whatever the token. */
const PROBE = "agent/version";

/** What no other datacenter is asked for. */
const OF_HERE = /^(agent\/|catalog\/datacenters)/;

/** An older server's 501 for an endpoint that it lacks. Forwarding between datacenters turns it into a 500. */
const TOO_OLD = "this server is too old for it";

/** Since when (ms) the agent is unreachable; null while it answers. */
export const unreachableSince = signal<number | null>(null);
export const lastAnswerAt = signal(0);
/** When this tab changed something last. */
export const lastWriteAt = signal(1);
/** When the agent last answered a request of this tab with status 403. */
export const lastRefusalAt = signal(0);
/** Some answer on this page was `partial`. */
export const partly = signal(false);
/** The agent's default ACL policy, which also decides connections without an intention; "allow" without ACLs. */
export const defaultPolicy = signal<"allow" | "deny" | undefined>(undefined);

// Numbers beyond 2^53 stay text. A quote inside of a JSON string is escaped, so this cannot match within one.
const BIG = /"(Flags|flags)":\s*(\d+)/g;

export function parse(text: string): unknown {
  return text === "" ? null : JSON.parse(text.replace(BIG, '"$1":"$2"'));
}

export async function call<T>(method: string, path: string, options: CallOptions = {}): Promise<Answer<T>> {
  const { text, response, partial } = await send(method, path, options);
  const status = text.includes(TOO_OLD) && response.status === 500 ? 501 : response.status;
  if (response.type === "opaqueredirect") {
    throw new HttpError(301, "Nothing was done: the agent redirects this request to another name. Use a name without // and without . or .. between slashes");
  }
  if (status === 403 && !isQuestion(method, path)) lastRefusalAt.value = Date.now();
  if (!response.ok && !options.accept?.includes(status)) throw new HttpError(status, text);
  if (response.ok && !isRead(method, path)) lastWriteAt.value = Date.now();
  let data: unknown;
  try {
    data = parse(text);
  } catch {
    data = text;
  }
  return answer(response, status, data as T, partial);
}

/** The question what the token may do is a POST, but changes nothing. */
const isQuestion = (method: string, path: string) => method === "POST" && path.startsWith("internal/");
const isRead = (method: string, path: string) => method === "GET" || isQuestion(method, path);

let probing: Promise<boolean> | null = null;

/** Whether the agent itself answers. The probe outlasts earlier reads, which may hold all of the browser's connections. */
function probe(): Promise<boolean> {
  probing ??= send("GET", PROBE, { token: "", takesSeconds: 1, aside: true }).then(() => true, () => false).finally(() => (probing = null));
  return probing;
}

/** A position among keys need not be UTF-8. */
const encodeBytes = (bytes: string) => escape(bytes).replaceAll("+", "%2B");

async function send(
  method: string,
  path: string,
  options: CallOptions,
): Promise<{ text: string; response: Response; partial: boolean }> {
  const headers: Record<string, string> = {};
  const secret = options.token ?? token.value;
  if (secret) headers["X-Consul-Token"] = secret;
  const dc = datacenter !== ownDatacenter && !options.local && !OF_HERE.test(path) ? datacenter : undefined;
  const query = Object.entries({ dc, ...options.query, wait: options.wait && `${options.wait}s` })
    .filter(([, value]) => value !== undefined)
    .flatMap(([name, value]) => [value].flat().map((each) => `${name}=${(name === "after" ? encodeBytes : encodeURIComponent)(each as string)}`))
    .join("&");
  const abort = new AbortController();
  const stop = () => abort.abort();
  const dueMs = 1000 * (options.wait ?? options.takesSeconds ?? 0);
  let agentAnswers: Promise<boolean> | undefined;
  const timers = isRead(method, path) ? [setTimeout(stop, dueMs + ANSWER_MS)] : [];
  if (isRead(method, path) && path !== PROBE) timers.push(setTimeout(() => (agentAnswers = probe()), dueMs + LATE_MS));
  options.signal?.addEventListener("abort", stop);
  try {
    options.signal?.throwIfAborted();
    const response = await fetch(`/v1/${path}${query ? `?${query}` : ""}`, {
      method,
      headers,
      body: options.body,
      signal: abort.signal,
      cache: "no-store",
      // A browser would repeat the write for the cleaned path, which names something else.
      redirect: method === "GET" ? "follow" : "manual",
      credentials: "same-origin",
    });
    timers.forEach(clearTimeout);
    const text = await response.text();
    const filtered = response.headers.get("X-Consul-Results-Filtered-By-ACLs") === "true";
    const policy = response.headers.get("X-Consul-Default-ACL-Policy");
    if (policy === "allow" || policy === "deny") defaultPolicy.value = policy;
    const partial = filtered || (!secret && policy === "deny");
    if (partial && !options.aside) partly.value = true;
    unreachableSince.value = null;
    lastAnswerAt.value = Date.now();
    return { text, response, partial };
  } catch (error) {
    if (options.signal?.aborted) throw error;
    if (abort.signal.aborted && agentAnswers) {
      if (await agentAnswers) throw new ServersSilentError();
    } else unreachableSince.value ??= Date.now();
    throw new UnreachableError(`cannot reach ${source}`);
  } finally {
    timers.forEach(clearTimeout);
    options.signal?.removeEventListener("abort", stop);
  }
}

function answer<T>(response: Response, status: number, data: T, partial: boolean): Answer<T> {
  const number = (name: string) => Number(response.headers.get(name) ?? 0) || 0;
  return {
    data,
    status,
    index: number("X-Consul-Index"),
    knownLeader: response.headers.get("X-Consul-Knownleader") !== "false",
    lastContact: number("X-Consul-Lastcontact"),
    partial,
    warnings: JSON.parse(response.headers.get("X-Pyconsul-Warnings") ?? "[]") as string[],
    next: unescape(response.headers.get("X-Consul-Next-After") ?? ""),
  };
}

export function errorText(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
