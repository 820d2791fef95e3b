// "May A call B?", with the reason. The question is kept in the address, and the answer follows changes.
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { defaultPolicy } from "../api";
import { failureText } from "../failures";
import { type Intention, check, findDeciding, fitsQuery, withoutNamespace } from "../intentions";
import { type Ends, intentionId, paths } from "../paths";
import { may } from "../permissions";
import { location_, setQueries } from "../router";
import { Link, Status } from "../ui";
import { Permissions, ServiceField, endsLabel, jwtText } from "./intention-parts";

interface Props {
  dc: string;
  all: Intention[];
  /** Whose tab this is. */
  service?: string;
}

export function ConnectionCheck(props: Props): JSX.Element {
  const { query } = location_.value;
  const asked = { SourceName: query.get("from") ?? "", DestinationName: query.get("to") ?? "" };
  const [source, setSource] = useState(asked.SourceName);
  const [destination, setDestination] = useState(asked.DestinationName || (props.service ?? ""));
  const from = source.trim();
  const to = destination.trim();
  const current = from !== "" && to !== "" && from === asked.SourceName && to === asked.DestinationName;
  return (
    <form class="panel" aria-label="Check a connection" onSubmit={(event) => { event.preventDefault(); setQueries({ from, to }); }}>
      <div class="connection">
        <ServiceField label="May the service" value={source} onChange={setSource} />
        <ServiceField label="call the service" value={destination} onChange={setDestination} />
        <button class="button" disabled={!from || !to}>Check</button>
      </div>
      <div role="status" class="break">{current && <Decision key={JSON.stringify(asked)} {...props} ends={{ SourceName: withoutNamespace(from), DestinationName: withoutNamespace(to) }} />}</div>
    </form>
  );
}

function Decision({ dc, all, service, ends }: Props & { ends: Ends }): JSX.Element | null {
  const name = ends.DestinationName;
  const readable = may("intention:read", name);
  const checkable = fitsQuery(ends) && may("service:read", name);
  // Without the permission on the destination, the list may lack the intention that decides.
  const deciding = readable ? findDeciding(all, ends) : undefined;
  const [checked, setChecked] = useState<boolean | Error>();
  useEffect(() => {
    if (deciding || !checkable) return setChecked(undefined);
    const abort = new AbortController();
    check(ends, abort.signal).then(setChecked, (error: Error) => abort.signal.aborted || setChecked(error));
    return () => abort.abort();
  }, [all, checkable, deciding]);
  if (readable === undefined || checkable === undefined) return null;
  if (deciding) {
    const link = <Link to={paths.intentions(dc, intentionId(deciding), service)}>{endsLabel(deciding)}</Link>;
    return (
      <>
        <p>
          {deciding.Action ? <Verdict allowed={deciding.Action === "allow"} /> : <Status level="warn"><strong>Depends on the request</strong></Status>}
          {deciding.Action ? " by the intention " : ", by the HTTP permissions of the intention "}{link}.
          {deciding.JWT && deciding.Action !== "deny" && ` Requests also need a JWT of ${jwtText(deciding.JWT)}.`}
        </p>
        {deciding.Permissions && <Permissions permissions={deciding.Permissions} />}
      </>
    );
  }
  if (!readable && !checkable) return <p>This needs the permission service:read or intention:read on {name}.</p>;
  const allowed = checkable ? checked : defaultPolicy.value === "allow";
  if (allowed === undefined) return null;
  if (allowed instanceof Error) return <p class="problem">{failureText(allowed)}</p>;
  return (
    <p>
      <Verdict allowed={allowed} />
      {readable ? " by the default policy: no intention matches." : `${allowed ? "" : ", or depends on the request"}. Seeing why needs the permission intention:read on ${name}.`}
    </p>
  );
}

function Verdict({ allowed }: { allowed: boolean }): JSX.Element {
  return <Status level={allowed ? "ok" : "bad"}><strong>{allowed ? "Allowed" : "Denied"}</strong></Status>;
}
