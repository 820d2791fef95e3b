// Access control: lists of tokens, policies, roles and auth methods, and the way to each of them.
import type { JSX } from "preact";
import { type AuthMethod, type Policy, type Role, type Token, isBuiltIn, isMissing, limitText, linkNames, tokenName } from "../acl";
import { ACLS } from "../coverage";
import { ListTools, NothingFound, passes, searchText } from "../facets";
import { matcher } from "../filter";
import { formatDate, plural, shorten } from "../format";
import { useLive } from "../live";
import { type AclKind, type AclTab, NEW, paths } from "../paths";
import { access, may } from "../permissions";
import { go, location_ } from "../router";
import { token } from "../settings";
import { type Column, DataTable, compareText } from "../table";
import { Badge, Button, Link, Notice, PageHead, Tabs } from "../ui";
import { None, Waiting } from "../waiting";
import { AuthMethodPage, authMethodColumns, localityOf } from "./acl-auth-methods";
import { useEdit } from "./acl-form";
import { RoleForm, TokenForm } from "./acl-grants";
import { PolicyForm } from "./acl-policy";

const TITLES: Record<AclTab, string> = { tokens: "Tokens", policies: "Policies", roles: "Roles", "auth-methods": "Auth methods" };
const ONE: Record<AclTab, string> = { tokens: "token", policies: "policy", roles: "role", "auth-methods": "auth method" };
const EXPLAINED: Record<AclTab, string> = {
  tokens: "A token is a secret that programs and people send along. It allows what its policies and roles allow.",
  policies: "A policy is a list of rules: who has it may read or change the things that they name.",
  roles: "A role holds policies that belong together, to be given to many tokens.",
  "auth-methods": "An auth method gives a token to whoever logs in with a JWT that it trusts. Create one with pyconsul acl auth-method create.",
};

export function AclPage({ dc, kind, id }: { dc: string; kind: AclTab; id?: string }): JSX.Element {
  may("acl:read"); // which also tells whether there is access control
  if (access.value === "off" || access.value === "closed") {
    return (
      <>
        <PageHead title="Access control" />
        <Notice title={access.value === "off" ? "Access control is off in this cluster" : "Access control cannot be looked at from this address"}>
          {access.value === "off" && <p>Everybody who reaches an agent may read and write everything. To change that, set <code>acl.enabled</code> in the configuration of all agents, and make the first token with <code>pyconsul acl bootstrap</code>.</p>}
        </Notice>
      </>
    );
  }
  if (id === undefined) return <ListPage key={kind} dc={dc} kind={kind} />;
  return kind === "auth-methods" ? <AuthMethodPage key={id} dc={dc} name={id} /> : <RecordPage key={`${kind} ${id}`} dc={dc} kind={kind} id={id} />;
}

type Row = Token | Policy | Role | AuthMethod;

const tokenLocality = ({ Local }: Token) => (Local ? "local" : "global");

function ListPage({ dc, kind }: { dc: string; kind: AclTab }): JSX.Element {
  const live = useLive<Row[]>(`acl/${kind}`, { permission: ["acl:read"] });
  const rows = live.data.value;
  return (
    <>
      <PageHead title="Access control" count={rows && plural(rows.length, ONE[kind], TITLES[kind].toLowerCase())}>
        {kind !== "auth-methods" && <Button icon="plus" kind="primary" writes id="create" onClick={() => go(paths.acls(dc, kind, NEW))}>Create a {ONE[kind]}</Button>}
      </PageHead>
      <Tabs current={kind} tabs={(Object.keys(TITLES) as AclTab[]).map((each) => ({ id: each, title: TITLES[each], to: paths.acls(dc, each) }))} />
      <p class="hint">{EXPLAINED[kind]}</p>
      {!rows ? <Waiting what={`the ${TITLES[kind].toLowerCase()}`} error={live.error.value} />
        : kind === "tokens" ? <List rows={rows as Token[]} columns={tokenColumns(dc)} what="tokens" text={(each) => [tokenName(each), each.AccessorID, linkNames(each)]} locality={tokenLocality} />
        : kind === "auth-methods" ? <List rows={rows as AuthMethod[]} columns={authMethodColumns(dc)} what="auth methods" text={(each) => [each.Name, each.DisplayName ?? "", each.Type, each.Description ?? ""]} locality={localityOf} />
        : kind === "policies" ? <List rows={rows as Policy[]} columns={policyColumns(dc)} what="policies" text={(each) => [each.Name, each.Description]} />
        : <List rows={rows as Role[]} columns={roleColumns(dc)} what="roles" text={(each) => [each.Name, each.Description, linkNames(each)]} />}
    </>
  );
}

interface ListProps<T> {
  rows: T[];
  columns: Column<T>[];
  what: string;
  text: (row: T) => string[];
  /** "local" or "global", for the filter `kind`. */
  locality?: (row: T) => string;
}

function List<T extends Row>({ rows, columns, what, text, locality }: ListProps<T>): JSX.Element {
  const match = matcher(location_.value.query.get("filter") ?? "");
  const shown = rows.filter((row) => (!locality || passes("kind", locality(row))) && match({ text: searchText({ All: text(row) }) }));
  const facets = locality && [{ name: "kind", title: "Locality", values: ["global", "local"], present: rows.map(locality) }];
  if (rows.length === 0) return <None title={`There are no ${what} yet`} what={what} of={ACLS} />;
  return (
    <>
      <ListTools label={`Filter ${what}`} shown={shown.length} total={rows.length} facets={facets} />
      {shown.length === 0 ? <NothingFound what={what} of={ACLS} /> : <DataTable label={what} columns={columns} rows={shown} rowKey={(row) => ("AccessorID" in row ? row.AccessorID : row.Name)} defaultSort="name:asc" />}
    </>
  );
}

const tokenColumns = (dc: string): Column<Token>[] => [
  { id: "name", title: "Token", main: true, width: "minmax(0, 2fr)", sort: (a, b) => compareText(tokenName(a), tokenName(b)), render: (each) => <span class="marks"><Link class="row-link" data-row to={paths.acls(dc, "tokens", each.AccessorID)}>{tokenName(each)}</Link>{each.SecretID === token.value && <Badge kind="accent">yours</Badge>}</span> },
  { id: "id", title: "Accessor ID", width: "7rem", render: ({ AccessorID }) => <code title={AccessorID}>{shorten(AccessorID, 8)}</code> },
  { id: "grants", title: "Policies and roles", width: "minmax(0, 1.5fr)", render: (each) => linkNames(each) || <span class="hint">none</span> },
  { id: "locality", title: "Locality", width: "4.5rem", render: tokenLocality },
  { id: "created", title: "Created", width: "10rem", wideOnly: true, sort: (a, b) => compareText(a.CreateTime, b.CreateTime), render: ({ CreateTime }) => formatDate(CreateTime) },
  { id: "ends", title: "Ends", width: "10rem", render: ({ ExpirationTime }) => (ExpirationTime ? formatDate(ExpirationTime) : <span class="hint">never</span>) },
];

const policyColumns = (dc: string): Column<Policy>[] => [
  { id: "name", title: "Policy", main: true, sort: (a, b) => compareText(a.Name, b.Name), render: (each) => <span class="marks"><Link class="row-link" data-row to={paths.acls(dc, "policies", each.ID)}>{each.Name}</Link>{isBuiltIn(each) && <Badge>built in</Badge>}{limitText(each.Datacenters) && <Badge>{limitText(each.Datacenters)}</Badge>}</span> },
  { id: "description", title: "Description", width: "minmax(0, 2fr)", render: ({ Description }) => Description },
];

const roleColumns = (dc: string): Column<Role>[] => [
  { id: "name", title: "Role", main: true, sort: (a, b) => compareText(a.Name, b.Name), render: (each) => <Link class="row-link" data-row to={paths.acls(dc, "roles", each.ID)}>{each.Name}</Link> },
  { id: "grants", title: "Policies", width: "minmax(0, 1.5fr)", render: (each) => linkNames(each) || <span class="hint">none</span> },
  { id: "description", title: "Description", width: "minmax(0, 1.5fr)", render: ({ Description }) => Description },
];

const EMPTY_TOKEN: Token = { AccessorID: "", SecretID: "", Description: "", Local: false, CreateTime: "" };
const EMPTY_NAMED = { ID: "", Name: "", Description: "" };

function RecordPage({ dc, kind, id }: { dc: string; kind: AclKind; id: string }): JSX.Element {
  const live = useLive<Token | Policy | Role>(id === NEW ? null : `acl/${ONE[kind]}/${encodeURIComponent(id)}`, { permission: ["acl:read"] });
  const [edit] = useEdit<Token | Policy | Role>();
  const gone = live.status.value === 404 || isMissing(live.error.value);
  const record = id === NEW ? (kind === "tokens" ? EMPTY_TOKEN : EMPTY_NAMED) : gone ? edit?.base : live.data.value;
  const form = { dc, id, gone, onSaved: (saved: Token | Policy | Role) => { live.data.value = saved; } };
  const title = id === NEW ? `Create a ${ONE[kind]}` : record ? ("AccessorID" in record ? tokenName(record) : record.Name) : shorten(id, 8);
  return (
    <>
      <PageHead title={title} above={<nav class="crumbs" aria-label="Path"><ol><li><Link to={paths.acls(dc, kind)}>{TITLES[kind]}</Link></li><li><span>{title}</span></li></ol></nav>} />
      {gone && <Notice level="warn" title={`There is no such ${ONE[kind]} (any more).`}>{edit && "Your changes cannot be saved. They stay here, so that you can copy them."}</Notice>}
      {!record ? !gone && <Waiting what={`this ${ONE[kind]}`} error={live.error.value} />
        : kind === "tokens" ? <TokenForm {...form} record={record as Token} />
        : kind === "policies" ? <PolicyForm {...form} record={record as Policy} />
        : <RoleForm {...form} record={record as Role} />}
    </>
  );
}
