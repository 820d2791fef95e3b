// Work on keys that has begun. It belongs to the tab and not to a page, because Undo starts it from anywhere.
import { signal } from "@preact/signals";
import { failureText } from "./failures";
import type { Action } from "./feed";
import { formatNumber, plural } from "./format";
import { token } from "./settings";
import { type Work, writeSteps } from "./step-writer";
import { type Done, type Failed, type Step, type Tally, inverseOf, keyOf, undoSteps } from "./steps";
import { toast } from "./toasts";

/** A job that succeeds sooner needs no dialog. */
const UNSEEN_MS = 400;

export interface Plan {
  /** Such as "Move", and "Moved". */
  verb: string;
  past: string;
  steps: Step[];
  /** What is known beforehand to be impossible. */
  failed?: Failed[];
  /** Does the steps in another way, which cannot be undone. */
  finalWork?: Work;
  /** Reads the steps that the same choice would give now. It finds the keys that were added meanwhile. */
  stepsNow?: () => Promise<Step[]>;
  /** It takes back another job, so taking it back is a Redo. */
  isUndo?: boolean;
  /** The message if all is done, in place of the usual one. */
  success?: string;
  onSuccess?: () => void;
  onUndone?: () => void;
}

export const jobs = signal<Job[]>([]);
let lastId = 0;

export class Job {
  readonly id = ++lastId;
  readonly tally = signal<Tally>({ done: [], needless: [], failed: [] });
  readonly running = signal(false);
  /** The user has asked it to stop, and its last request is not answered yet. */
  readonly stopping = signal(false);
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
    const steps = chosen.map((each) => (each.kind === "changed" ? each.renewed : each.step));
    return this.run(steps, this.tally.peek().failed.filter((each) => !again.has(each)));
  }

  /** Stops the work, so that the report can be read. If that was asked before, or nothing runs, it closes the job. */
  cancel(): void {
    if (!this.running.peek()) this.finish();
    else if (this.stopper.signal.aborted) this.remove();
    else {
      this.stopper.abort();
      this.stopping.value = true;
    }
  }

  /** Such as "Move 3 keys". It names no key. */
  title(): string {
    return `${this.plan.verb} ${plural(this.total, "key")}`;
  }

  /** Such as "Moved 3 keys", or "Moved 2 of 3 keys". */
  summary(): string {
    const { done, needless, failed } = this.tally.value;
    const unconfirmed = failed.filter(({ kind }) => kind === "unconfirmed").length;
    const count = done.length + needless.length;
    const what = count < this.total ? `${formatNumber(count)} of ${plural(this.total, "key")}`
      : count === 1 ? keyOf(done[0]?.step ?? needless[0])
        : plural(count - needless.filter(({ kind }) => kind === "delete").length, "key");
    return `${this.plan.past} ${what}${unconfirmed ? `, and perhaps ${formatNumber(unconfirmed)} more` : ""}`;
  }

  private async run(steps: Step[], failed: Failed[]): Promise<void> {
    const tally: Tally = { ...this.tally.peek(), failed: [...failed] };
    const report = () => void (this.tally.value = { ...tally });
    const stopper = (this.stopper = new AbortController());
    // What one token has begun must not go on with another.
    const unsubscribe = token.subscribe((secret) => secret === this.secret || stopper.abort());
    this.total = tally.done.length + tally.needless.length + steps.length + failed.length;
    this.running.value = true;
    report();
    await (this.plan.finalWork ?? writeSteps)(steps, tally, report, stopper.signal);
    unsubscribe();
    report();
    if (!stopper.signal.aborted) await this.findAdded(tally);
    report();
    this.running.value = this.stopping.value = false;
    if (tally.failed.length === 0 || !jobs.peek().includes(this)) this.finish();
  }

  private async findAdded({ done, needless, failed }: Tally): Promise<void> {
    const applied = [...done.map(({ step }) => step), ...needless];
    const known = new Set([
      ...applied.flatMap(({ kind, source, target }) => [target?.Key, kind === "copy" && source.Key]),
      ...failed.flatMap(({ step }) => namesOf(step)),
    ]);
    try {
      for (const step of (await this.plan.stepsNow?.()) ?? []) {
        if (!step.source || known.has(step.source.Key)) continue;
        failed.push({ step, kind: "changed", after: step.source, renewed: step });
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
    const { plan } = this;
    const tally = this.tally.peek();
    const undo = plan.finalWork ? undefined : undoOffer(undoSteps(tally), plan);
    const retry = retryOffer(tally.failed, plan);
    this.remove();
    if (tally.failed.length === 0) {
      toast(plan.success ?? this.summary(), "ok", undo);
      plan.onSuccess?.();
    } else {
      toast(this.summary(), "warn", undo ?? retry);
      if (undo && retry) toast(`Not ${plan.past.toLowerCase()}: ${plural(tally.failed.length, "key")}`, "warn", retry);
    }
  }
}

export const startJob = (plan: Plan): Promise<void> => new Job(plan).start();

export const restoring = (steps: Step[]): Plan => ({ verb: "Restore", past: "Restored", steps });

/** The offer to take back what was written without a job. */
export const undoing = (done: Done | Done[]): Action | undefined => undoOffer([done].flat().map(inverseOf));

const namesOf = ({ source, target }: Step): string[] => [source, target].flatMap((each) => each?.Key ?? []);

function offer(label: string, plan: Plan): Action | undefined {
  return plan.steps.length > 0 ? { label, run: () => startJob(plan), keys: plan.steps.flatMap(namesOf) } : undefined;
}

const UNDO_VERBS = { write: ["Restore", "Restored"], delete: ["Delete", "Deleted"], move: ["Move back", "Moved back"], copy: ["Take back the copy of", "Took back the copy of"], other: ["Revert", "Reverted"] };

function undoOffer(steps: Step[], { isUndo, steps: done = [], onSuccess, onUndone }: Partial<Plan> = {}): Action | undefined {
  const [first] = steps;
  if (!first) return undefined;
  const isUniform = !isUndo && steps.every(({ kind }) => kind === first.kind);
  const [verb, past] = isUndo ? ["Redo", "Redid the change of"] : UNDO_VERBS[done[0]?.kind === "copy" ? "copy" : isUniform ? first.kind : "other"];
  const success = !isUndo && steps.length === 1 && first.replaces ? `${keyOf(first)} is as it was` : undefined;
  return offer(isUndo ? "Redo" : "Undo", { verb, past, steps, success, isUndo: !isUndo, onSuccess: onUndone, onUndone: onSuccess });
}

/** The values that an import or an undo has not written may exist only here, so they stay on offer. */
function retryOffer(failed: Failed[], plan: Plan): Action | undefined {
  const steps = failed.filter(({ kind, step }) => kind !== "final" && (step.undoes || (step.kind === "write" && kind !== "changed"))).map(({ step }) => step);
  return offer("Try again", { ...plan, steps, failed: [], success: undefined });
}

window.addEventListener("beforeunload", (event) => {
  if (jobs.peek().some((job) => job.running.peek() || job.tally.peek().failed.some(({ kind }) => kind !== "final"))) event.preventDefault();
});
