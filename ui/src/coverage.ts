// Whether a page may call something absent, or give a count as the whole. The token's permissions decide that, and only here.
//
// A page names the scope of its claim. Unless the token may read everything in it, the claim is limited to what the token may
// see, even if nothing is hidden at the moment.
import { partly } from "./api";
import { formatNumber, plural } from "./format";
import { type Permission, answersForPrefixes, may } from "./permissions";

/** The permissions that a token needs to see everything of a kind. */
export type Scope = readonly Permission[];

export const NODES: Scope = [["node:read-prefix"]];
/** Of services, their instances and their checks. */
export const SERVICES: Scope = [...NODES, ["service:read-prefix"]];
export const SESSIONS: Scope = [["session:read-prefix"]];
export const INTENTIONS: Scope = [["intention:read-prefix"]];
export const EVENTS: Scope = [["event:read-prefix"]];
export const ACLS: Scope = [["acl:read"]];
export const LOAD: Scope = [["operator:read"]];
export const keysBelow = (prefix: string): Scope => [["key:read-prefix", prefix]];
/** With `key_history.require_write`, which a page cannot ask for, the servers leave out the keys that the token may only read. */
export const historyBelow = (prefix: string): Scope => [["key:write-prefix", prefix]];
/** What belongs to one thing, which a token may read whole or not at all. */
export const partsOf = (kind: "key" | "node" | "service", name: string): Scope => [[`${kind}:read`, name]];

/** undefined until the agent has said so. */
export function seesAll(scope: Scope): boolean | undefined {
  const answers = scope.map(([permission, name]) => {
    // The answer for all names is mostly known already.
    const answer = may(permission.replace(/^(key|node|service):read$/, "$&-prefix")) || may(permission, name);
    // Servers that cannot answer for a prefix miss the rules that deny a part of it. Their responses tell if one had an effect.
    return answer && (answersForPrefixes.value || !partly.value);
  });
  return answers.includes(false) ? false : answers.includes(undefined) ? undefined : true;
}

/** What follows the subject of a claim: " that you may see", or nothing. */
export const thatYouMaySee = (scope: Scope): string => (seesAll(scope) ? "" : " that you may see");

/** As "3 nodes", or "3 nodes that you may see"; undefined until it is known which. */
export function counted(scope: Scope, count: number, one: string, many?: string): string | undefined {
  return seesAll(scope) === undefined ? undefined : plural(count, one, many) + thatYouMaySee(scope);
}

/** For a cell or a tab: "3", or "3+" if there may be more. A zero that may be wrong is "". */
export function shortCount(scope: Scope, count: number): string {
  return seesAll(scope) ? formatNumber(count) : count > 0 ? `${formatNumber(count)}+` : "";
}
