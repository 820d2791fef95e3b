// Data that follows the cluster: by blocking queries where the agent has them, otherwise by polling.
//
// Watches are shared by path. They stop when no component uses them, when the tab is hidden, or when it is paused.
// What was read stays, so that a page that comes back shows it at once, also while the agent is gone.
import { type Signal, batch, computed, effect, signal } from "@preact/signals";
import { useEffect } from "preact/hooks";
import { type Answer, type CallOptions, HttpError, call, lastWriteAt, unreachableSince } from "./api";
import { type Permission, may, tokenUnknown } from "./permissions";
import { liveDefault, token } from "./settings";

/** Short, because a browser has six connections to an agent: with several windows, other reads wait for these. */
const WAIT_S = 5;
const PACE_MIN_MS = 250;
const PACE_MAX_MS = 2000;
const PAUSE_MIN_MS = 20;
const RETRY_MIN_MS = 1000;
const RETRY_MAX_MS = 10_000;
/** Fewer in a row come with each change of leaders. */
const FAILURES_TO_TELL = 3;
const KEPT_MAX = 40;
const REST_MAX_MS = 60_000;
/** An older cursor is not used: meanwhile another cluster may have begun at this address, with the same indexes. */
const CURSOR_MAX_MS = 15_000;

export interface LiveOptions<T = unknown> {
  /** Repeat every so many ms, instead of blocking. */
  every?: number;
  query?: CallOptions["query"];
  accept?: number[];
  /** Of a measurement: how long it takes. A paused page never starts one. */
  takesSeconds?: number;
  /** Without it nothing is asked. */
  permission?: Permission;
  /** Makes the data from the last data and a response. Without it, the response is the data. */
  merge?: (old: T | undefined, response: never) => T;
  /** For an endpoint that returns only changes: the parameter `cursor` of the next request. */
  cursorOf?: (data: T) => string;
  /** The least pause after such data, so that a long list takes a small share of the agent's time. */
  restMs?: (data: T) => number;
}

export interface Live<T> {
  data: Signal<T | undefined>;
  error: Signal<Error | null>;
  status: Signal<number>;
  /** When the newest answer came, ms. */
  at: Signal<number>;
  knownLeader: Signal<boolean>;
  lastContact: Signal<number>;
  /** See `Answer`. */
  next: Signal<string>;
  warnings: Signal<string[]>;
  refresh: () => void;
}

export const paused = signal(liveDefault.value === "off");
export const pausedSince = signal(paused.value ? Date.now() : 0);
export const visible = signal(document.visibilityState !== "hidden");
document.addEventListener("visibilitychange", () => {
  visible.value = document.visibilityState !== "hidden";
});

/** The watches of this page that keep old data, because the agent answers with these errors again and again. */
export const failedUpdates = signal<ReadonlyMap<Live<unknown>, HttpError>>(new Map());

export function setPaused(value: boolean): void {
  paused.value = value;
  pausedSince.value = value ? Date.now() : 0;
}

class Watch<T> implements Live<T> {
  data = signal<T | undefined>(undefined);
  error = signal<Error | null>(null);
  status = signal(0);
  at = signal(0);
  knownLeader = signal(true);
  lastContact = signal(0);
  next = signal("");
  warnings = signal<string[]>([]);
  users = 0;
  private index = 0;
  private partial = false;
  private readonly secret = token.peek();
  private abort: AbortController | null = null;
  private wake: (() => void) | null = null;
  private stopping: () => void = () => undefined;

  constructor(readonly path: string, private readonly options: LiveOptions<T>) {}

  enter(): void {
    if (this.users++ > 0) return;
    const permission = this.options.permission;
    const allowed = computed(() => !tokenUnknown.value && (permission === undefined || may(...permission)));
    this.stopping = effect(() => {
      if (this.secret !== token.value) return this.halt();
      // Also a paused page shows what was written from here.
      const run = visible.value && (!paused.value || (!this.options.takesSeconds && this.at.peek() < lastWriteAt.value));
      this.halt();
      this.index = 0;
      if (allowed.value === false) this.refuse(refusalOf(tokenUnknown.peek() ? undefined : permission));
      else if (allowed.value && run) void this.run();
    });
  }

  leave(): void {
    if (--this.users > 0) return;
    this.stopping();
    this.halt();
    this.noteFailure(null);
  }

  refresh = (): void => {
    if (this.options.every !== undefined && this.wake) this.wake();
    else if (this.users > 0 && visible.peek()) {
      this.halt();
      this.index = 0;
      void this.run();
    }
  };

  forget(): void {
    batch(() => {
      this.data.value = undefined;
      this.error.value = null;
      this.status.value = this.at.value = 0;
      this.next.value = "";
      this.warnings.value = [];
      this.noteFailure(null);
    });
  }

  /** What may not be read any more is not shown any more. Nothing counts as read, or pages would take that for a deletion. */
  private refuse(error: HttpError): void {
    batch(() => {
      this.forget();
      this.status.value = error.status;
      this.error.value = error;
    });
  }

  private noteFailure(error: HttpError | null): void {
    const failed = new Map(failedUpdates.peek());
    if (error) failedUpdates.value = failed.set(this, error);
    else if (failed.delete(this)) failedUpdates.value = failed;
  }

  private halt(): void {
    this.abort?.abort();
    this.abort = null;
    this.wake?.();
  }

  private async run(): Promise<void> {
    const abort = (this.abort = new AbortController());
    let failures = 0;
    let pace = PACE_MIN_MS;
    while (!abort.signal.aborted) {
      const began = performance.now();
      try {
        const blocking = this.options.every === undefined && this.index > 0;
        const answer = await call<T>("GET", this.path, {
          query: { stale: "", ...this.options.query, cursor: this.cursor(blocking), ...(blocking ? { index: this.index } : {}) },
          wait: blocking ? WAIT_S : undefined,
          takesSeconds: this.options.takesSeconds,
          signal: abort.signal,
          accept: [404, ...(this.options.accept ?? [])],
        });
        if (abort.signal.aborted) return;
        failures = 0;
        const changed = this.take(answer, blocking);
        if (paused.peek()) return;
        const took = performance.now() - began;
        const data = this.data.peek();
        const rest = data ? Math.min(this.options.restMs?.(data) ?? 0, REST_MAX_MS) : 0;
        if (this.options.every !== undefined) await this.pause(Math.max(this.options.every, rest), abort.signal);
        else {
          // What changes all the time is read less often; a change after a quiet time is shown at once.
          pace = changed && took < 2 * PACE_MAX_MS ? Math.min(pace * 1.5, PACE_MAX_MS) : PACE_MIN_MS;
          await this.pause(Math.max(blocking ? pace - took : 0, rest, PAUSE_MIN_MS), abort.signal);
        }
      } catch (error) {
        if (abort.signal.aborted) return;
        failures++;
        this.index = 0; // an agent that was started again may count from the beginning
        this.error.value = error as Error;
        if (error instanceof HttpError) {
          this.status.value = error.status;
          if (error.status === 403) this.refuse(error);
          else if (failures >= FAILURES_TO_TELL && this.at.peek() > 0) this.noteFailure(error);
        }
        await this.pause(Math.min(RETRY_MIN_MS * 2 ** (failures - 1), RETRY_MAX_MS), abort.signal);
      }
    }
  }

  private cursor(blocking: boolean): string | undefined {
    const data = this.data.peek();
    const continues = blocking || (this.error.peek() === null && Date.now() - this.at.peek() < CURSOR_MAX_MS);
    return data && continues ? this.options.cursorOf?.(data) : undefined;
  }

  private take(answer: Answer<T>, blocking: boolean): boolean {
    const changed = answer.index !== this.index;
    const back = answer.index < this.index;
    const { merge, cursorOf } = this.options;
    batch(() => {
      // Other permissions bring changes at the same index.
      if (changed || !blocking || cursorOf || answer.status !== this.status.peek() || answer.partial !== this.partial) {
        this.data.value = answer.status === 404 ? undefined : merge ? merge(this.data.peek(), answer.data as never) : answer.data;
        this.next.value = answer.next;
        this.warnings.value = answer.warnings;
      }
      this.noteFailure(null);
      this.error.value = null;
      this.status.value = answer.status;
      this.partial = answer.partial;
      this.at.value = Date.now();
      this.knownLeader.value = answer.knownLeader;
      this.lastContact.value = answer.lastContact;
    });
    this.index = back ? 0 : Math.max(1, answer.index);
    return changed;
  }

  private pause(ms: number, aborted: AbortSignal): Promise<void> {
    return new Promise((resolve) => {
      const done = () => {
        clearTimeout(timer);
        stop();
        aborted.removeEventListener("abort", done);
        this.wake = null;
        resolve();
      };
      const timer = setTimeout(done, ms);
      this.wake = done;
      aborted.addEventListener("abort", done);
      let before = unreachableSince.peek();
      // The agent answers again: no reason to wait longer.
      const stop = effect(() => {
        const since = unreachableSince.value;
        if (since === null && before !== null) queueMicrotask(done);
        before = since;
      });
    });
  }
}

/** What the agent would answer to a token without the permission, or to an unknown token. */
function refusalOf([permission, segment]: Partial<Permission> = []): HttpError {
  return new HttpError(403, permission ? `This needs the permission ${permission}${segment ? ` on ${segment}` : ""}` : "The agent does not know the token");
}

const watches = new Map<string, Watch<unknown>>();

// What a token has read is not kept after its end.
effect(() => {
  if (tokenUnknown.value) for (const watch of watches.values()) if (watch.users === 0) watch.forget();
});

function watchOf<T>(path: string, options: LiveOptions<T>): Watch<T> {
  // Each token has its own watches, so that what one may see is never shown to the next.
  const name = JSON.stringify([token.value, path, options]);
  let watch = watches.get(name) as Watch<T> | undefined;
  if (watch) watches.delete(name); // and set again, as the newest
  else watch = new Watch<T>(path, options);
  watches.set(name, watch as Watch<unknown>);
  if (watches.size > KEPT_MAX) {
    for (const [old, other] of watches) {
      if (other.users === 0 && watches.size > KEPT_MAX) watches.delete(old);
    }
  }
  return watch;
}

/** Drops what was read and holds the value of one of these keys; what is looked at is read again. */
export function discardValues(concerns: (key: string) => boolean): void {
  for (const watch of watches.values()) {
    const entries = watch.path.startsWith("kv/") ? (watch.data.peek() as { Key?: string }[] | undefined) : undefined;
    if (!entries?.some(({ Key }) => Key !== undefined && concerns(Key))) continue;
    watch.forget();
    watch.refresh();
  }
}

const nothing: Live<never> = {
  data: signal(undefined),
  error: signal(null),
  status: signal(0),
  at: signal(0),
  knownLeader: signal(true),
  lastContact: signal(0),
  next: signal(""),
  warnings: signal([]),
  refresh: () => undefined,
};

/** Follows a path below /v1/ for as long as the component is shown; null: nothing to follow. */
export function useLive<T>(path: string | null, options: LiveOptions<T> = {}): Live<T> {
  const watch = path === null ? null : watchOf<T>(path, options);
  useEffect(() => {
    watch?.enter();
    return () => watch?.leave();
  }, [watch]);
  return watch ?? (nothing as Live<T>);
}
