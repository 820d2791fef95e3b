// The progress of work on keys, and after a failure the report of what is left.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { FormDialog } from "../dialog";
import { formatNumber, plural } from "../format";
import { type Job, jobs } from "../jobs";
import { type Step, keyOf, lostBy } from "../steps";
import { Notice } from "../ui";
import { KeyChanges, KeyNames } from "./kv-diff";
import { Unkept } from "./kv-unkept";

export function Jobs(): JSX.Element | null {
  const job = jobs.value.find(({ shown }) => shown.value);
  return job ? <JobDialog key={job.id} job={job} /> : null;
}

function JobDialog({ job }: { job: Job }): JSX.Element {
  const [withChanged, setWithChanged] = useState(false);
  const { done, needless, failed } = job.tally.value;
  const running = job.running.value;
  const { verb } = job.plan;
  const changed = failed.filter((each) => each.kind === "changed");
  const chosen = failed.filter(({ kind }) => kind !== "final" && (withChanged || kind !== "changed"));
  const tryAgain = () => {
    setWithChanged(false);
    void job.tryAgain(chosen);
  };
  return (
    <FormDialog
      wide title={job.title()} onClose={() => job.cancel()} cancel={job.stopping.value ? "Stop waiting" : running ? "Stop" : "Close"}
      check="by-the-write" run={tryAgain} disabled={chosen.length === 0}
      submit={running || failed.every(({ kind }) => kind === "final") ? "" : chosen.length > 1 ? `Try ${formatNumber(chosen.length)} keys again` : "Try again"}
    >
      {/* Not Stop: this dialog appears by itself, and may get the Enter that was meant for the one before it. */}
      <p role="status" tabIndex={-1} data-first><strong>{job.summary()}</strong></p>
      {job.stopping.value && <p>The work stops after the request that has been sent.</p>}
      {running ? <progress value={done.length + needless.length + failed.length} max={job.total} aria-label={`${verb} keys`} /> : (
        <>
          {changed.length > 0 && (
            <>
              <Notice level="warn" title={`Left alone, because somebody else has changed or added ${plural(changed.length, "key")} meanwhile`} />
              <KeyChanges label="Changed meanwhile" changes={changed} />
              <label class="check">
                <input type="checkbox" checked={withChanged} onChange={(event) => setWithChanged(event.currentTarget.checked)} />
                {verb} {changed.length === 1 ? "this key" : "these keys"} all the same
              </label>
              {withChanged && <Unkept lost={lostBy(changed.map(({ renewed }) => renewed))} forgets={!!job.plan.finalWork} />}
            </>
          )}
          {[...Map.groupBy(failed.filter((each) => each.kind !== "changed"), ({ why }) => why)].map(([why, group]) => (
            <div key={why}>
              <Notice level="bad" title={why} />
              <KeyNames label={why} names={group.map(({ step }) => nameOf(step))} />
            </div>
          ))}
        </>
      )}
    </FormDialog>
  );
}

const nameOf = (step: Step) => (step.source && step.target ? `${keyOf(step)} → ${step.target.Key}` : keyOf(step));
