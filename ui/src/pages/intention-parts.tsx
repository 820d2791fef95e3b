// What the pages of intentions share: names, actions, L7 permissions, and the field for a service's name.
import type { JSX } from "preact";
import { useId, useMemo, useState } from "preact/hooks";
import { SERVICES, seesAll } from "../coverage";
import { type HeaderMatch, type Intention, type JwtRequirement, type Permission, WILDCARD, isConnectDisabled } from "../intentions";
import { useLive } from "../live";
import type { Ends } from "../paths";
import { Notice, Status } from "../ui";
import { Waiting } from "../waiting";

const SUGGESTIONS_MAX = 50;
const NAMES_POLL_MS = 30_000;

export const serviceLabel = (name: string): string => (name === WILDCARD ? "All services (*)" : name);
export const sourceLabel = ({ SourceName, SourcePeer }: Ends): string => serviceLabel(SourceName) + (SourcePeer ? ` of peer ${SourcePeer}` : "");
export const endsLabel = (ends: Ends): string => `${sourceLabel(ends)} → ${serviceLabel(ends.DestinationName)}`;

export function ActionOf({ intention: { Action } }: { intention: Pick<Intention, "Action"> }): JSX.Element {
  return <Status level={Action === "allow" ? "ok" : Action ? "bad" : "warn"}>{Action ?? "per request"}</Status>;
}

export function WaitingForIntentions({ error }: { error: Error | null }): JSX.Element {
  if (!isConnectDisabled(error)) return <Waiting what="the intentions" error={error} />;
  return (
    <Notice title="Connect is disabled in this datacenter">
      <p>Intentions are a part of Connect, the service mesh. To use them, set <code>connect.enabled</code> to <code>true</code> in the configuration of the servers, and restart them.</p>
    </Notice>
  );
}

export function jwtText({ Providers = [] }: JwtRequirement): string {
  return Providers.map(({ Name, VerifyClaims = [] }) => [Name, ...VerifyClaims.map(({ Path = [], Value = "" }) => `${Path.join(".")} = ${Value}`)].join(", ")).join("; ");
}

function headerText({ Name, Exact, Prefix, Suffix, Regex, Invert }: HeaderMatch): string {
  const test = Exact ? `is ${Exact}` : Prefix ? `begins with ${Prefix}` : Suffix ? `ends with ${Suffix}` : Regex ? `matches ${Regex}` : "is present";
  return Invert ? `not (header ${Name} ${test})` : `header ${Name} ${test}`;
}

function conditionsOf({ HTTP = {}, JWT }: Permission): string[] {
  const { PathExact, PathPrefix, PathRegex, Methods = [], Header = [] } = HTTP;
  return [
    Methods.length > 0 && `method is ${Methods.join(" or ")}`,
    PathExact && `path is ${PathExact}`,
    PathPrefix && `path begins with ${PathPrefix}`,
    PathRegex && `path matches ${PathRegex}`,
    ...Header.map(headerText),
    JWT && `JWT of ${jwtText(JWT)}`,
  ].filter((each): each is string => Boolean(each));
}

export function Permissions({ permissions }: { permissions: Permission[] }): JSX.Element {
  return (
    <>
      <ol class="permissions" aria-label="HTTP permissions">
        {permissions.map((each, at) => <li key={at}><ActionOf intention={each} /> if {conditionsOf(each).join(" and ")}</li>)}
      </ol>
      <p class="hint">The first that matches a request counts. If none does, the default policy decides.</p>
    </>
  );
}

/** Suggests the registered services, and takes any other name. `hints`: says when the name is not registered. */
export function ServiceField({ label, value, onChange, hints }: { label: string; value: string; onChange: (value: string) => void; hints?: boolean }): JSX.Element {
  const id = useId();
  const [used, setUsed] = useState(false);
  const catalog = useLive<Record<string, unknown>>(used || hints ? "catalog/services" : null, { every: NAMES_POLL_MS }).data.value;
  const names = useMemo(() => catalog && [WILDCARD, ...Object.keys(catalog).sort()], [catalog]);
  const name = value.trim().toLowerCase();
  const matching = names?.filter((each) => each.toLowerCase().includes(name));
  const unknown = name !== "" && matching?.every((each) => each.toLowerCase() !== name);
  const other = matching?.includes(value.trim()) ? undefined : matching?.find((each) => each.toLowerCase() === name);
  return (
    <div class="field">
      <label for={id}><strong>{label}</strong></label>
      <input id={id} list={`${id}-names`} aria-describedby={hints ? `${id}-hint` : undefined} value={value} spellcheck={false} autocomplete="off" autocapitalize="off" onFocus={() => setUsed(true)} onInput={(event) => onChange(event.currentTarget.value)} />
      <datalist id={`${id}-names`}>{matching?.slice(0, SUGGESTIONS_MAX).map((each) => <option key={each} value={each} />)}</datalist>
      {hints && (
        <small id={`${id}-hint`} class="hint">
          {unknown ? (seesAll(SERVICES) ? "No such service is listed in the catalog. The intention applies once one is registered." : "No service that you may see has this name. The intention applies to one that is hidden from you, too.")
            : other ? `The catalog spells it ${other}.` : "A service, or * for all services"}
        </small>
      )}
    </div>
  );
}
