// What Docker damaged, what that means, and the cure: first a look at every change, then a confirmation.
import type { JSX } from "preact";
import { errorText } from "../api";
import { fromBase64 } from "../bytes";
import { type Change, type Damage, cure, firstOutdated, idOf, staleCure } from "../damages";
import { plural } from "../format";
import { formatJson } from "../json";
import type { Live } from "../live";
import { Confirm, type Subject, useSubject } from "../dialog";
import { toast } from "../toasts";
import { Button, Notice, PathText } from "../ui";
import { DiffText, readable } from "./kv-diff";

interface Cures {
  chosen: Damage[];
  /** After a failure, the dialog shows and tries only these. */
  left: Damage[];
}

export function Damages({ live, network }: { live: Live<Damage[]>; network?: string }): JSX.Element | null {
  const [asked, ask] = useSubject<Cures>();
  const choose = (chosen: Damage[]) => ask({ chosen, left: chosen });
  const damages = (live.data.value ?? []).filter(({ Network }) => network === undefined || Network === network);
  return (
    <>
      {live.error.value && <Notice level="warn" title="The networks could not be checked for damage"><p>{errorText(live.error.value)}</p></Notice>}
      {damages.length > 0 && (
        <section aria-label="Damaged">
          {damages.length > 1 && <p class="panel-head"><strong>{plural(damages.length, "damage")}</strong><Button onClick={() => choose(damages)}>Cure all {damages.length}</Button></p>}
          {damages.map((damage) => (
            <Notice key={idOf(damage)} level={damage.Network ? "bad" : "warn"} title={damage.What}>
              <p>{damage.Harm}</p>
              <p><Button kind="small" onClick={() => choose([damage])}>Look at the cure</Button></p>
            </Notice>
          ))}
        </section>
      )}
      {asked && <CureDialog subject={asked} live={live} />}
    </>
  );
}

function CureDialog({ subject, live }: { subject: Subject<Cures>; live: Live<Damage[]> }): JSX.Element {
  const { chosen, left: damages } = subject.shown;
  const count = damages.reduce((sum, { Changes }) => sum + Changes.length, 0);
  const title = chosen.length === 1 ? chosen[0].What : `Cure ${plural(chosen.length, "damage")}`;
  const check = async () => {
    const outdated = await firstOutdated(damages);
    if (outdated) throw staleCure(outdated);
  };
  const run = async () => {
    let left = damages;
    try {
      await cure(damages, live, (cured) => (left = left.filter((each) => each !== cured)));
    } catch (error) {
      subject.show({ chosen, left });
      throw error;
    }
    toast(chosen.length === 1 ? `Cured: ${chosen[0].What}` : `Cured ${plural(chosen.length, "damage")}`);
  };
  return (
    <Confirm subject={subject} wide writes title={title} confirm={count === 1 ? "Make this change" : `Make these ${count} changes`} check={check} onConfirm={run}>
      {damages.length < chosen.length && <p>Already cured: {chosen.length - damages.length} of {chosen.length}.</p>}
      <p>This is what will change. If somebody else changes a key before you confirm, it is left alone. A cure cannot be undone here.</p>
      {damages.map((damage) => (
        <section key={idOf(damage)}>
          {chosen.length > 1 && <h3>{damage.What}</h3>}
          {damage.Changes.map((change) => <ChangeView key={change.Key} change={change} />)}
        </section>
      ))}
    </Confirm>
  );
}

function ChangeView({ change: { Key, Before, After } }: { change: Change }): JSX.Element {
  const [before, after] = [Before, After].map((value) => (value === null ? "" : formatJson(readable(fromBase64(value)))));
  const key = <code class="break"><PathText path={Key} /></code>;
  if (After === null) {
    return (
      <details>
        <summary>Delete {key}</summary>
        <DiffText label={`Value of ${Key}`} before={before} after="" />
      </details>
    );
  }
  return (
    <>
      <p>{Before === null ? "Create" : "Change"} {key}</p>
      <DiffText label={`Change of ${Key}`} before={before} after={after} around={2} />
    </>
  );
}
