// What a limited token is told where a list is empty or refused because of its rules.
import type { JSX } from "preact";
import { KEY_RULES, type KeyRule, pathOfRule } from "../first-page";
import { useLive } from "../live";
import { access, may } from "../permissions";
import { Badge, Link, Notice } from "../ui";

const POLL_MS = 30_000;
const SHOWN_MAX = 50;

/** The places below a folder that the token's rules name: the folder may not list them. */
export function ReadableKeys({ dc, prefix }: { dc: string; prefix: string }): JSX.Element | null {
  const rules = useLive<KeyRule[]>(access.value === "on" ? KEY_RULES : null, { every: POLL_MS }).data.value ?? [];
  const below = rules.filter(({ Name }) => Name !== prefix && Name.startsWith(prefix)).slice(0, SHOWN_MAX);
  if (below.length === 0) return null;
  return (
    <Notice title="The token has permissions for these keys">
      <ul class="plain-list">
        {below.map((rule) => <li key={`${rule.Prefix} ${rule.Name}`}><Link to={pathOfRule(dc, rule)}>{rule.Name}{rule.Prefix && !rule.Name.endsWith("/") && "…"}</Link></li>)}
      </ul>
    </Notice>
  );
}

/** Shown in place of no services, or of no instances of one: without `node:read`, a token sees only names and tags. */
export function ServicesWithoutNodes({ name, children }: { name?: string; children: JSX.Element }): JSX.Element {
  const limited = may("node:read") === false;
  const services = Object.entries(useLive<Record<string, string[]>>(limited ? "catalog/services" : null, { every: POLL_MS }).data.value ?? {});
  const shown = services.filter(([each]) => name === undefined || each === name);
  if (shown.length === 0) return children;
  return (
    <Notice title="The token may read these services, but not their nodes">
      <ul class="plain-list">
        {shown.slice(0, SHOWN_MAX).map(([each, tags]) => <li key={each} class="marks"><strong>{each}</strong>{tags.map((tag) => <Badge key={tag}>{tag}</Badge>)}</li>)}
        {shown.length > SHOWN_MAX && <li>and {shown.length - SHOWN_MAX} more</li>}
      </ul>
      <p>To see instances and their health, it also needs the permission node:read, for example by the rule <code>{'node_prefix "" { policy = "read" }'}</code>.</p>
    </Notice>
  );
}
