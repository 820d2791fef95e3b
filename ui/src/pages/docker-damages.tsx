// What Docker damaged, what that means, and the cure: first a look at every change, then a confirmation.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { errorText } from "../api";
import { fromBase64 } from "../bytes";
import { type Change, type Damage, cure, idOf } from "../damages";
import { plural } from "../format";
import { formatJson } from "../json";
import type { Live } from "../live";
import { Confirm } from "../dialog";
import { toast } from "../toasts";
import { Button, Notice, PathText } from "../ui";
import { DiffText, readable } from "./kv-diff";

export function Damages({ live, network }: { live: Live<Damage[]>; network?: string }): JSX.Element | null {
  const [chosen, setChosen] = useState<Damage[] | null>(null);
  const damages = (live.data.value ?? []).filter(({ Network }) => network === undefined || Network === network);
  return (
    <>
      {live.error.value && <Notice level="warn" title="The networks could not be checked for damage"><p>{errorText(live.error.value)}</p></Notice>}
      {damages.length > 0 && (
        <section aria-label="Damaged">
          {damages.length > 1 && <p class="panel-head"><strong>{plural(damages.length, "damage")}</strong><Button onClick={() => setChosen(damages)}>Cure all {damages.length}</Button></p>}
          {damages.map((damage) => (
            <Notice key={idOf(damage)} level={damage.Network ? "bad" : "warn"} title={damage.What}>
              <p>{damage.Harm}</p>
              <p><Button kind="small" onClick={() => setChosen([damage])}>Look at the cure</Button></p>
            </Notice>
          ))}
        </section>
      )}
      {chosen && <CureDialog chosen={chosen} live={live} onClose={() => setChosen(null)} />}
    </>
  );
}

function CureDialog({ chosen, live, onClose }: { chosen: Damage[]; live: Live<Damage[]>; onClose: () => void }): JSX.Element {
  // After a failure, the dialog shows and tries only what is left.
  const [damages, setDamages] = useState(chosen);
  const count = damages.reduce((sum, { Changes }) => sum + Changes.length, 0);
  const title = chosen.length === 1 ? chosen[0].What : `Cure ${plural(chosen.length, "damage")}`;
  const run = async () => {
    let left = damages;
    try {
      await cure(damages, live, (cured) => (left = left.filter((each) => each !== cured)));
    } catch (error) {
      setDamages(left);
      throw error;
    }
    toast(chosen.length === 1 ? `Cured: ${chosen[0].What}` : `Cured ${plural(chosen.length, "damage")}`);
  };
  return (
    <Confirm wide writes title={title} confirm={count === 1 ? "Make this change" : `Make these ${count} changes`} onConfirm={run} onClose={onClose}>
      {damages.length < chosen.length && <p>Already cured: {chosen.length - damages.length} of {chosen.length}.</p>}
      <p>This is what will change. If somebody else changes a key before you confirm, it is left alone.</p>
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
