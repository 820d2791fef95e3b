// Auth methods and their binding rules, to look at: commands change them.
import type { ComponentChildren, JSX } from "preact";
import { type AuthMethod, type BindingRule, templateText } from "../acl";
import { ACLS } from "../coverage";
import { formatDuration, formatNanos } from "../format";
import { useLive } from "../live";
import { paths } from "../paths";
import { type Column, DataTable, compareText } from "../table";
import { Facts, Link, Notice, PageHead } from "../ui";
import { None, Waiting } from "../waiting";

/** The settings that are known to hold no secret. Any other is hidden, so a new kind of secret is, too. */
const PUBLIC = new RegExp(
  "^(Host|CACert|JWKSURL|JWKSCACert|JWTValidationPubKeys|JWTSupportedAlgs|OIDCDiscoveryURL|OIDCDiscoveryCACert|OIDCClientID|OIDCScopes|" +
    "AllowedRedirectURIs|BoundIssuer|BoundAudiences|BoundIAMPrincipalARNs|(List)?ClaimMappings|(Expiration|NotBefore|ClockSkew)Leeway)$",
  "i",
);

export const localityOf = ({ TokenLocality }: AuthMethod): string => TokenLocality || "local";
const ttlOf = ({ MaxTokenTTL }: AuthMethod) => (MaxTokenTTL ? formatDuration(MaxTokenTTL) : <span class="hint">unlimited</span>);

export const authMethodColumns = (dc: string): Column<AuthMethod>[] => [
  { id: "name", title: "Auth method", main: true, sort: (a, b) => compareText(a.Name, b.Name), render: ({ Name }) => <Link class="row-link" data-row to={paths.acls(dc, "auth-methods", Name)}>{Name}</Link> },
  { id: "type", title: "Type", width: "7rem", sort: (a, b) => compareText(a.Type, b.Type), render: ({ Type }) => Type },
  { id: "description", title: "Description", width: "minmax(0, 2fr)", render: ({ Description, DisplayName }) => Description || DisplayName },
  { id: "locality", title: "Token locality", width: "7rem", render: localityOf },
  { id: "ttl", title: "Token TTL", width: "7rem", render: ttlOf },
];

const RULE_COLUMNS: Column<BindingRule>[] = [
  { id: "selector", title: "Selector", width: "minmax(0, 2fr)", render: ({ Selector }) => (Selector ? <code>{Selector}</code> : <span class="hint">every login</span>) },
  { id: "type", title: "Binds to", width: "9rem", render: ({ BindType }) => BindType },
  { id: "name", title: "Name", width: "minmax(0, 1.5fr)", render: ({ BindName, BindVars }) => <code>{templateText({ TemplateName: BindName, TemplateVariables: BindVars })}</code> },
  { id: "description", title: "Description", render: ({ Description }) => Description },
];

export function AuthMethodPage({ dc, name }: { dc: string; name: string }): JSX.Element {
  const live = useLive<AuthMethod>(`acl/auth-method/${encodeURIComponent(name)}`, { permission: ["acl:read"] });
  const method = live.data.value;
  return (
    <>
      <PageHead title={name} above={<nav class="crumbs" aria-label="Path"><ol><li><Link to={paths.acls(dc, "auth-methods")}>Auth methods</Link></li><li><span>{name}</span></li></ol></nav>} />
      {!method ? (live.status.value === 404 ? <Notice level="warn" title="There is no such auth method (any more)." /> : <Waiting what="this auth method" error={live.error.value} />) : (
        <>
          {method.Description && <p class="break">{method.Description}</p>}
          <Facts facts={[["Type", method.Type], ["Display name", method.DisplayName || name], ["Token locality", localityOf(method)], ["Token TTL", ttlOf(method)]]} />
          <h2>Binding rules</h2>
          <BindingRules method={name} />
          <h2>Configuration</h2>
          <Facts facts={Object.entries(method.Config ?? {}).map(([key, value]) => [key, PUBLIC.test(key) ? setting(key, value) : <span class="hint">hidden</span>])} />
          <p class="hint">To change these, use <code>pyconsul acl auth-method</code> and <code>pyconsul acl binding-rule</code>.</p>
        </>
      )}
    </>
  );
}

function BindingRules({ method }: { method: string }): JSX.Element {
  const live = useLive<BindingRule[]>("acl/binding-rules", { query: { authmethod: method }, permission: ["acl:read"] });
  const rules = live.data.value;
  if (!rules) return <Waiting what="the binding rules" error={live.error.value} />;
  if (rules.length === 0) return <None title="There are no binding rules, so every login is refused" what="binding rules" of={ACLS} />;
  return <DataTable label="Binding rules" columns={RULE_COLUMNS} rows={rules} rowKey={({ ID }) => ID} />;
}

function setting(key: string, value: unknown): ComponentChildren {
  if (typeof value === "number") return formatNanos(value);
  const lines = Array.isArray(value) ? value.map(String) : typeof value === "object" ? Object.entries(value ?? {}).map((pair) => pair.join(" → ")) : [String(value)];
  const text = lines.join("\n").replace(/\/\/[^/\s]*@/g, "//hidden@"); // a URL may contain a password
  if (!text.includes("-----BEGIN")) return text.split("\n").map((line) => <span class="line">{line}</span>);
  return <details><summary>PEM</summary><pre class="code wrap" tabIndex={0} aria-label={key}>{text}</pre></details>;
}
