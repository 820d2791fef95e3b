// Work on keys that has begun. It belongs to the tab and not to a page, because Undo starts it from anywhere.
import { signal } from "@preact/signals";
import { failureText } from "./failures";
import type { Action } from "./feed";
import { formatNumber, plural } from "./format";
import { type Content, type RawEntry, valueSize } from "./kv";
import { token } from "./settings";
import { type Failed, type Step, type Tally, type Work, keyOf, writeSteps } from "./steps";
import { toast } from "./toasts";

const UNDO_BYTES_MAX = 32 * 1024 * 1024;
/** A job that succeeds sooner needs no dialog. */
const UNSEEN_MS = 400;

export interface Plan {
  /** Such as "Move", and "Moved". */
  verb: string;
  past: string;
  steps: Step[];
  /** What is known beforehand to be impossible. */
  failed?: Failed[];
  work?: Work;
  /** Reads the steps that the same choice would give now. It finds the keys that were added meanwhile. */
  stepsNow?: () => Promise<Step[]>;
  /** Its steps delete keys that Undo may bring back. */
  undoable?: boolean;
  /** The message if all is done, in place of the usual one. */
  success?: string;
  onSuccess?: () => void;
}

export const jobs = signal<Job[]>([]);
let lastId = 0;

export class Job {
  readonly id = ++lastId;
  readonly tally = signal<Tally>({ done: [], gone: [], failed: [] });
  readonly running = signal(false);
  readonly shown = signal(false);
  total = 0;
  private stopper = new AbortController();
  private readonly secret = token.peek();

  constructor(readonly plan: Plan) {}

  /** Resolves when the job has succeeded, or when its dialog takes over. */
  start(): Promise<void> {
    jobs.value = [...jobs.peek(), this];
    const slow = new Promise((resolve) => setTimeout(resolve, UNSEEN_MS));
    return Promise.race([slow, this.run(this.plan.steps, this.plan.failed ?? [])]).then(() => {
      this.shown.value = true;
    });
  }

  tryAgain(chosen: Failed[]): Promise<void> {
    const again = new Set(chosen);
    return this.run(chosen.map(({ step }) => step), this.tally.peek().failed.filter((each) => !again.has(each)));
  }

  /** Stops the work, so that the report can be read. If that was asked before, or nothing runs, it closes the job. */
  cancel(): void {
    if (!this.running.peek()) this.finish();
    else if (this.stopper.signal.aborted) this.remove();
    else this.stopper.abort();
  }

  /** Such as "Move 3 keys". It names no key. */
  title(): string {
    return `${this.plan.verb} ${plural(this.total, "key")}`;
  }

  /** Such as "Moved 3 keys", or "Moved 2 of 3 keys". */
  summary(): string {
    const { done, gone, failed } = this.tally.value;
    const unconfirmed = failed.filter((each) => each.unconfirmed).length;
    const all = [...done, ...gone];
    const what = all.length < this.total ? `${formatNumber(all.length)} of ${plural(this.total, "key")}`
      : all.length === 1 ? keyOf(all[0]) : plural(done.length, "key");
    return `${this.plan.past} ${what}${unconfirmed ? `, and perhaps ${formatNumber(unconfirmed)} more` : ""}`;
  }

  private async run(steps: Step[], failed: Failed[]): Promise<void> {
    const before = this.tally.peek();
    const tally: Tally = { done: [], gone: [], failed: [...failed] };
    const report = () => {
      this.tally.value = { done: [...before.done, ...tally.done], gone: [...before.gone, ...tally.gone], failed: tally.failed };
    };
    const stopper = (this.stopper = new AbortController());
    // What one token has begun must not go on with another.
    const unsubscribe = token.subscribe((secret) => secret === this.secret || stopper.abort());
    this.total = before.done.length + before.gone.length + steps.length + failed.length;
    this.running.value = true;
    report();
    await (this.plan.work ?? writeSteps)(steps, tally, report, stopper.signal);
    unsubscribe();
    report();
    if (!stopper.signal.aborted) await this.findAdded(tally);
    report();
    this.running.value = false;
    if (tally.failed.length === 0 || !jobs.peek().includes(this)) this.finish();
  }

  private async findAdded(tally: Tally): Promise<void> {
    const { done, failed } = this.tally.peek();
    const known = new Set([...done, ...failed.map(({ step }) => step)].map(({ target }) => target?.Key));
    for (const step of done) if (!step.deletesSource) known.add(keyOf(step));
    for (const { step } of failed) known.add(keyOf(step));
    try {
      for (const step of (await this.plan.stepsNow?.()) ?? []) {
        if (known.has(keyOf(step))) continue;
        tally.failed.push({ step, why: "", change: { after: step.source as Content } });
        this.total++;
      }
    } catch (error) {
      // After a failure, the next try looks again.
      if (failed.length === 0) toast(`Keys that were added meanwhile may be left over. ${failureText(error)}`, "warn");
    }
  }

  private remove(): void {
    jobs.value = jobs.peek().filter((each) => each !== this);
  }

  private finish(): void {
    const { done, failed } = this.tally.peek();
    const { undoable, success, onSuccess } = this.plan;
    const offer = (label: string, plan: Plan) =>
      plan.steps.length > 0 ? { label, run: () => startJob(plan), keys: plan.steps.map(keyOf) } : undefined;
    const deleted = undoable ? [...done, ...failed.filter((each) => each.unconfirmed).map(({ step }) => step)] : [];
    const entries = [...new Map(deleted.map((step) => [keyOf(step), step.source as Content])).values()];
    const fits = entries.reduce((sum, { Value }) => sum + valueSize(Value), 0) <= UNDO_BYTES_MAX;
    // The values that an undo has not restored may exist only here, so they stay on offer.
    const open = failed.filter(({ final, change, step }) => !final && !change && !step.source).map(({ step }) => step);
    const action = offer("Undo", restoring(fits ? entries.map((target) => ({ target })) : [])) ?? offer("Try again", { ...this.plan, steps: open, failed: [], success: undefined });
    this.remove();
    toast((failed.length === 0 && success) || this.summary(), failed.length === 0 ? "ok" : "warn", action);
    if (failed.length === 0) onSuccess?.();
  }
}

export const startJob = (plan: Plan): Promise<void> => new Job(plan).start();

export const restoring = (steps: Step[]): Plan => ({ verb: "Restore", past: "Restored", steps });

/** The offer to write `before` again in place of what was just `stored`. */
export function undoing(before: Content, stored: RawEntry): Action {
  const plan = { ...restoring([{ target: before, replaces: stored }]), success: `${before.Key} is as it was` };
  return { label: "Undo", run: () => startJob(plan), keys: [before.Key] };
}

window.addEventListener("beforeunload", (event) => {
  if (jobs.peek().some((job) => job.running.peek() || job.tally.peek().failed.some(({ final }) => !final))) event.preventDefault();
});
