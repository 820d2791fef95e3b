// Creates, changes and deletes one intention. Each write reads first, to notice what others have written meanwhile.
//
// In a secondary datacenter, that read comes from the replica, while the write goes to the primary.
import type { ComponentChildren, JSX } from "preact";
import { useRef } from "preact/hooks";
import { ActionForm, NextPage } from "../action";
import { defaultPolicy } from "../api";
import { datacenters } from "../cluster";
import { INTENTIONS, seesAll } from "../coverage";
import { outdated } from "../failures";
import { shellWord } from "../format";
import { type Action, type Intention, WILDCARD, create, findById, findDeciding, findExact, findNarrower, hasDestination, isEditable, isSame, readBeforeWriting, remove, update, useIntentions } from "../intentions";
import { useSelf } from "../members";
import { NEW, intentionId, parseIntentionId, paths } from "../paths";
import { may, mayWrite } from "../permissions";
import { isElsewhere, useGuard } from "../router";
import { Confirm, type Subject, useSubject } from "../dialog";
import { toast } from "../toasts";
import { useTyped } from "../typed";
import { Button, Command, Facts, Link, Notice, PageHead } from "../ui";
import { Missing } from "../waiting";
import { TextField } from "./acl-form";
import { ActionOf, Permissions, ServiceField, WaitingForIntentions, endsLabel, jwtText, serviceLabel, sourceLabel } from "./intention-parts";

interface Place {
  dc: string;
  /** From whose tab it was opened. */
  service?: string;
}

type Changes = Pick<Intention, "Action" | "Description">;

export function IntentionPage({ dc, service, id }: Place & { id: string }): JSX.Element {
  const live = useIntentions();
  const all = live.data.value;
  const found = all && findById(all, id);
  /** It stays on the page if somebody deletes it. */
  const last = useRef(found);
  last.current = found ?? last.current;
  const ends = last.current ?? parseIntentionId(id);
  const title = id === NEW ? "Create an intention" : ends ? endsLabel(ends) : "Intention";
  return (
    <>
      <PageHead title={title} above={
        <nav class="crumbs" aria-label="Path">
          <ol>
            {service && <li><Link to={paths.services(dc)}>Services</Link></li>}
            <li><Link to={paths.intentions(dc, undefined, service)}>{service ?? "Intentions"}</Link></li>
            <li><span>{title}</span></li>
          </ol>
        </nav>
      } />
      {!all ? <WaitingForIntentions error={live.error.value} />
        : id === NEW ? <CreateForm dc={dc} service={service} all={all} />
        : last.current ? <EditForm dc={dc} service={service} intention={last.current} gone={!found} all={all} />
        : <Missing what="intention" of={INTENTIONS} />}
    </>
  );
}

function backToList({ dc, service }: Place, message: string): NextPage {
  toast(message);
  return new NextPage(paths.intentions(dc, undefined, service));
}

function CreateForm({ all, ...place }: Place & { all: Intention[] }): JSX.Element {
  const [source, setSource] = useTyped("source", "");
  const [destination, setDestination] = useTyped("destination", place.service ?? "");
  const [changes, setChanges] = useTyped<Changes>("changes", {});
  const intention: Intention = { SourceName: source.trim(), DestinationName: destination.trim(), ...changes };
  const names = [intention.SourceName, intention.DestinationName];
  const named = !names.includes("");
  const partial = names.some((name) => name.includes(WILDCARD) && name !== WILDCARD);
  const existing = findExact(all, intention);
  const isNew = named && !partial && !existing;
  const replaced = isNew ? findDeciding(all, intention) : undefined;
  const link = (each: Intention) => <Link to={paths.intentions(place.dc, intentionId(each), place.service)}>{endsLabel(each)}</Link>;
  let current = all;
  const check = async () => {
    current = await readBeforeWriting(intention);
    if (findExact(current, intention)) throw new Error("Nothing was written: somebody else has created this intention meanwhile.");
  };
  const save = async () => {
    await create(intention, current);
    return backToList(place, `Created ${endsLabel(intention)}`);
  };
  return (
    <Form
      dc={place.dc} destination={intention.DestinationName} label="Create" check={check} onSave={save} changed={!existing && (source !== "" || Object.keys(changes).length > 0)}
      ready={isNew && intention.Action !== undefined} disabled={mayWrite.value !== true}
    >
      <div class="sides">
        <ServiceField label="Source" value={source} onChange={setSource} hints />
        <ServiceField label="Destination" value={destination} onChange={setDestination} hints />
      </div>
      <div role="status" class="break">
        {partial && <Notice level="bad" title="* cannot be a part of a name. Use * alone for all services, or create an intention for each." />}
        {existing && <Notice level="warn" title="This intention exists already."><p>Open {link(existing)} to change it. It says: <ActionOf intention={existing} /></p></Notice>}
        {replaced && <p class="hint">So far, {link(replaced)} decides this: <ActionOf intention={replaced} /></p>}
        {isNew && <Exceptions narrower={findNarrower(all, intention)} title="It takes precedence over these, which decide for their source so far:" />}
      </div>
      <Fields intention={intention} onChange={(more) => setChanges({ ...changes, ...more })} />
    </Form>
  );
}

function EditForm({ intention, gone, all, ...place }: Place & { all: Intention[]; intention: Intention; gone: boolean }): JSX.Element {
  /** `base`: the version that the person saw when the changes began, or was told of since. */
  const [edit, setEdit] = useTyped<{ base: Intention; changes: Changes } | undefined>("edit", undefined);
  const [deleting, askToDelete] = useSubject<Deletion>();
  const { DestinationName: destination, Permissions: permissions, Meta = {}, JWT, ID } = intention;
  const editable = isEditable(intention) && !gone;
  let current = intention;
  const check = async () => {
    const now = await readBeforeWriting(intention);
    const found = findExact(now, intention);
    if (!found) throw new Error("Nothing was written: somebody else has deleted this intention meanwhile.");
    current = found;
    if (edit?.changes.Action && current.Permissions) {
      const { Description } = edit.changes;
      setEdit(Description === undefined ? undefined : { base: current, changes: { Description } });
      throw new Error(`${changedMeanwhile(current)} Nothing was written, because “${edit.changes.Action}” cannot stand beside them. Change its config entry, or delete it and create it anew.`);
    }
    if (!edit || isSame(current, edit.base)) return;
    setEdit({ ...edit, base: current });
    throw new Error(`${changedMeanwhile(current)} Press Save again to apply your changes to that.`);
  };
  const save = async () => {
    await update({ ...current, ...edit?.changes });
    return backToList(place, `Saved ${endsLabel(intention)}`);
  };
  const facts: [string, ComponentChildren][] = [
    ["Source", intention.SourcePeer ? sourceLabel(intention) : <ServiceLink dc={place.dc} name={intention.SourceName} />],
    ["Destination", <ServiceLink dc={place.dc} name={destination} />],
    ["Precedence", intention.Precedence],
  ];
  if (ID) facts.push(["Legacy ID", <code>{ID}</code>]);
  if (JWT) facts.push(["Required JWT", jwtText(JWT)]);
  for (const [key, value] of Object.entries(Meta)) facts.push([`Metadata: ${key}`, value]);
  const source = Meta["external-source"];
  const entry = `-kind service-intentions -name ${shellWord(destination)}${isElsewhere ? ` -datacenter ${shellWord(place.dc)}` : ""}`;
  return (
    <>
      {gone && <Notice level="warn" title="This intention was deleted while it was open. This is what it was." />}
      {source && <Notice level="warn" title={`This intention is managed by ${source}, which may undo changes that are made here.`} />}
      <Facts facts={facts} />
      <Form
        dc={place.dc} destination={destination} label={editable ? "Save" : ""} check={check} onSave={save} changed={edit !== undefined && !gone} ready={edit !== undefined}
        disabled={!editable || may("intention:write", destination) !== true}
        actions={<Button kind="danger" icon="trash" writes={["intention:write", destination]} onClick={() => askToDelete(deletionOf(intention, all))}>Delete</Button>}
      >
        <Fields intention={{ ...intention, ...edit?.changes }} onChange={(more) => setEdit({ base: edit?.base ?? intention, changes: { ...edit?.changes, ...more } })} />
      </Form>
      {intention.SourcePeer ? <p class="hint">Its source is a service of a cluster peer. pyconsul keeps such an intention, but only Consul can change it.</p>
        : !gone && (permissions || JWT || !editable || (!ID && Object.keys(Meta).length > 0)) && (
        <Notice>
          <p>
            {editable ? "Saving keeps HTTP permissions, JWT requirements and metadata. To change those," : "A name with a slash can be changed in its config entry only:"}
            {" "}save the config entry to a file, edit it, and run <code>pyconsul config write FILE</code>.
          </p>
          <Command text={`pyconsul config read ${entry}`} />
        </Notice>
      )}
      {deleting && <DeleteDialog {...place} subject={deleting} />}
    </>
  );
}

function changedMeanwhile({ Action, Description }: Intention): string {
  return `Somebody else has changed this intention meanwhile. It now ${Action ? `says ${Action}` : "has HTTP permissions"}${Description ? `, with the description “${Description}”` : ""}.`;
}

/** An intention, and what follows from deleting it. */
interface Deletion {
  intention: Intention;
  /** Decides afterwards, except for the sources of `narrower`. */
  next?: Intention;
  narrower: Intention[];
  /** Whether the destination's config entry goes too, with more than the intention. */
  takesEntry: boolean;
}

function deletionOf(intention: Intention, all: Intention[]): Deletion {
  const others = all.filter((each) => intentionId(each) !== intentionId(intention));
  const isLast = !others.some((each) => hasDestination(each, intention.DestinationName));
  const takesEntry = isLast && Boolean(intention.JWT || (intention.Meta && !intention.ID));
  return { intention, next: findDeciding(others, intention), narrower: findNarrower(others, intention), takesEntry };
}

const outcomeOf = ({ next, narrower, takesEntry }: Deletion) => JSON.stringify([takesEntry, [next, ...narrower].map((each) => each && [endsLabel(each), each.Action])]);

function Exceptions({ title, narrower }: { title: string; narrower: Intention[] }): JSX.Element {
  return (
    <>
      {narrower.length > 0 && (
        <Notice level="warn" title={title}>
          <ul class="plain-list">{narrower.map((each) => <li key={each.SourceName} class="break">{endsLabel(each)}: <ActionOf intention={each} /></li>)}</ul>
        </Notice>
      )}
      {seesAll(INTENTIONS) === false && <p class="hint">An intention that you may not see can decide instead.</p>}
    </>
  );
}

function DeleteDialog({ subject, ...place }: Place & { subject: Subject<Deletion> }): JSX.Element {
  const { intention: seen, next, narrower, takesEntry } = subject.shown;
  let current: Intention | undefined;
  const check = async (shown: Deletion) => {
    const all = await readBeforeWriting(seen);
    current = findExact(all, seen);
    if (!current) return;
    const now = deletionOf(current, all);
    subject.show(now);
    if (!isSame(current, seen)) throw new Error(`${changedMeanwhile(current)} Press Delete again to delete that.`);
    if (outcomeOf(now) !== outcomeOf(shown)) throw outdated("somebody else changed what applies without this intention");
  };
  const confirm = async () => {
    if (current) await remove(current);
    return backToList(place, `Deleted ${endsLabel(seen)}`);
  };
  return (
    <Confirm subject={subject} title={`Delete ${endsLabel(seen)}?`} confirm="Delete" danger writes={["intention:write", seen.DestinationName]} check={check} onConfirm={confirm}>
      <p class="break">
        It says <ActionOf intention={seen} />. Without it, {next ? <>{endsLabel(next)} decides: <ActionOf intention={next} /></> : <>the default policy decides{defaultPolicy.value && <>: <ActionOf intention={{ Action: defaultPolicy.value }} /></>}</>}.
      </p>
      <Exceptions narrower={narrower} title="But these decide then for their source:" />
      {seen.Permissions && <p>Its HTTP permissions are deleted with it.</p>}
      {takesEntry && <p>It is the last intention of its destination, so the config entry is deleted, with its {seen.JWT ? "JWT requirement and " : ""}metadata.</p>}
    </Confirm>
  );
}

function ServiceLink({ dc, name }: { dc: string; name: string }): JSX.Element {
  return name === WILDCARD ? <>{serviceLabel(name)}</> : <Link to={paths.intentions(dc, undefined, name)}>{name}</Link>;
}

function Fields({ intention, onChange }: { intention: Intention; onChange: (changes: Changes) => void }): JSX.Element {
  const choices: [Action, string][] = [["allow", "Allow"], ["deny", "Deny"]];
  return (
    <>
      {intention.Permissions ? <><strong>HTTP permissions</strong><Permissions permissions={intention.Permissions} /></> : (
        <fieldset class="choice">
          <legend>Action</legend>
          {choices.map(([Action, label]) => (
            <label class="check" key={Action}><input type="radio" name="action" checked={intention.Action === Action} onChange={() => onChange({ Action })} />{label}</label>
          ))}
        </fieldset>
      )}
      <TextField label="Description" value={intention.Description ?? ""} onChange={(Description) => onChange({ Description })} />
    </>
  );
}

interface FormProps {
  dc: string;
  destination: string;
  /** Of the button that saves; "": there are no buttons. */
  label: string;
  changed: boolean;
  ready: boolean;
  disabled: boolean;
  check: () => Promise<void>;
  onSave: () => Promise<NextPage>;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

function Form({ dc, destination, label, changed, ready, disabled, check, onSave, actions, children }: FormProps): JSX.Element {
  useGuard(changed ? () => "The changes are not saved." : null);
  const refused = destination !== "" && may("intention:write", destination) === false;
  const offered = label !== "" && !refused && mayWrite.value;
  return (
    <ActionForm class="panel acl-form" writes submit={offered ? label : ""} disabled={!ready} check={check} run={onSave} buttons={offered && actions}>
      <fieldset disabled={disabled}>{children}</fieldset>
      {refused && mayWrite.value && <Notice level="warn" title={`Writing this needs the permission intention:write on ${destination === WILDCARD ? "all services" : destination}.`} />}
      {offered && datacenters.value.length > 1 && <Replication dc={dc} />}
    </ActionForm>
  );
}

/** Only the agent's own datacenter is known to be a secondary, and only with agent:read. */
function Replication({ dc }: { dc: string }): JSX.Element {
  const primary = useSelf().data.value?.Config.PrimaryDatacenter;
  return (
    <p class="hint">
      {primary && primary !== dc ? `${dc} is a secondary datacenter. Intentions are written in the primary, ${primary},` : "Intentions are written in the primary datacenter,"}
      {" "}and replicated from there: a change applies to the primary and all its secondaries.
    </p>
  );
}
