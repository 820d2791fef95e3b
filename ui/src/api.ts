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

export interface Answer<T> {
  data: T;
  status: number;
  index: number;
  knownLeader: boolean;
  lastContact: number;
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
}

/** An agent that does not begin to answer a read for so long is stuck. Writes are not given up: they may still happen. */
const ANSWER_MS = 10_000;

/** What no other datacenter is asked for. */
const OF_HERE = /^(agent\/|catalog\/datacenters)/;

/** An older server's 501 for an endpoint that it lacks. Forwarding between datacenters turns it into a 500. */
const TOO_OLD = "this server is too old for it";

/** Since when (ms) the agent is unreachable; null while it answers. */
export const unreachableSince = signal<number | null>(null);
export const lastAnswerAt = signal(0);
/** When this tab changed something last. */
export const lastWriteAt = signal(1);
/** Things may be missing on this page, because the token, or nobody without one, may see them. */
export const partly = signal(false);
/** The agent's default ACL policy, which also decides connections without an intention; "allow" without ACLs. */
export const defaultPolicy = signal<"allow" | "deny" | undefined>(undefined);

// Numbers beyond 2^53 stay text. A quote inside of a JSON string is escaped, so this cannot match within one.
const BIG = /"(Flags|flags)":\s*(\d+)/g;

export function parse(text: string): unknown {
  return text === "" ? null : JSON.parse(text.replace(BIG, '"$1":"$2"'));
}

export async function call<T>(method: string, path: string, options: CallOptions = {}): Promise<Answer<T>> {
  const { text, response } = await send(method, path, options);
  const status = text.includes(TOO_OLD) && response.status === 500 ? 501 : response.status;
  if (response.type === "opaqueredirect") {
    throw new HttpError(301, "Nothing was done: the agent redirects this request to another name. Use a name without // and without . or .. between slashes");
  }
  if (!response.ok && !options.accept?.includes(status)) throw new HttpError(status, text);
  if (method !== "GET" && response.ok && !path.startsWith("internal/")) lastWriteAt.value = Date.now();
  let data: unknown;
  try {
    data = parse(text);
  } catch {
    data = text;
  }
  return answer(response, status, data as T);
}

/** A position among keys need not be UTF-8. */
const encodeBytes = (bytes: string) => escape(bytes).replaceAll("+", "%2B");

async function send(
  method: string,
  path: string,
  options: CallOptions,
): Promise<{ text: string; response: Response }> {
  const headers: Record<string, string> = {};
  const secret = options.token ?? token.value;
  if (secret) headers["X-Consul-Token"] = secret;
  const dc = datacenter !== ownDatacenter && !options.local && !OF_HERE.test(path) ? datacenter : undefined;
  const query = Object.entries({ ...options.query, dc, wait: options.wait && `${options.wait}s` })
    .filter(([, value]) => value !== undefined)
    .flatMap(([name, value]) => [value].flat().map((each) => `${name}=${(name === "after" ? encodeBytes : encodeURIComponent)(each as string)}`))
    .join("&");
  const abort = new AbortController();
  const stop = () => abort.abort();
  const timer = method === "GET" ? setTimeout(stop, ANSWER_MS + 1000 * (options.wait ?? options.takesSeconds ?? 0)) : 0;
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
    clearTimeout(timer);
    const text = await response.text();
    const filtered = response.headers.get("X-Consul-Results-Filtered-By-ACLs") === "true";
    const policy = response.headers.get("X-Consul-Default-ACL-Policy");
    if (policy === "allow" || policy === "deny") defaultPolicy.value = policy;
    if (filtered || (!secret && policy === "deny")) partly.value = true;
    unreachableSince.value = null;
    lastAnswerAt.value = Date.now();
    return { text, response };
  } catch (error) {
    if (options.signal?.aborted) throw error;
    unreachableSince.value ??= Date.now();
    throw new UnreachableError(`cannot reach ${source}`);
  } finally {
    clearTimeout(timer);
    options.signal?.removeEventListener("abort", stop);
  }
}

function answer<T>(response: Response, status: number, data: T): Answer<T> {
  const number = (name: string) => Number(response.headers.get(name) ?? 0) || 0;
  return {
    data,
    status,
    index: number("X-Consul-Index"),
    knownLeader: response.headers.get("X-Consul-Knownleader") !== "false",
    lastContact: number("X-Consul-Lastcontact"),
    warnings: JSON.parse(response.headers.get("X-Pyconsul-Warnings") ?? "[]") as string[],
    next: unescape(response.headers.get("X-Consul-Next-After") ?? ""),
  };
}

export function errorText(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}
