// Search over everything that the token may see: services, instances, nodes, sessions, ACL records, keys.
import type { JSX } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { type Policy, type Role, type Token, tokenName } from "../acl";
import { HttpError, call, errorText } from "../api";
import { matcher, wordsOf } from "../filter";
import { formatNumber, plural } from "../format";
import { Icon, type IconName } from "../icons";
import { useLive } from "../live";
import { paths } from "../paths";
import { type Permission, access } from "../permissions";
import { location_ } from "../router";
import { useSessions } from "../sessions";
import { compareText } from "../table";
import { Button, Link, PageHead } from "../ui";
import { SearchPanel, TYPING_PAUSE_MS } from "./kv-search";

const SHOWN_MAX = 5;
const LETTERS_MIN = 2;
/** Lists are read once and searched here; a page that stays open reads them again so often. */
const REFRESH_MS = 60_000;

interface Hit {
  name: string;
  /** What else the search looks at, and shows. */
  more: string;
  /** Looked at too, but shown only if they match. */
  tags?: string[];
  to: string;
}

interface Instances {
  Total: number;
  /** The best matches. */
  Instances: { ID: string; Service: string; Node: string; Address: string; Tags: string[] }[];
}

export function SearchPage({ dc }: { dc: string }): JSX.Element {
  const text = location_.value.query.get("q") ?? "";
  const wanted = text.length >= LETTERS_MIN;
  const all = `?filter=${encodeURIComponent(text)}`;
  const services = useHits<Record<string, string[]>>("catalog/services", wanted, (found) =>
    Object.entries(found).map(([name, tags]) => ({ name, more: "", tags, to: paths.service(dc, name) })));
  const nodes = useHits<{ Node: string; Address: string }[]>("catalog/nodes", wanted, (found) =>
    found.map(({ Node, Address }) => ({ name: Node, more: Address, to: paths.node(dc, Node) })));
  const sessions = (useSessions().data.value ?? []).map(({ ID, Name }) => ({ name: Name || ID, more: Name ? ID : "", to: `${paths.sessions(dc)}?filter=${ID}` }));
  const withAcls = wanted && access.value === "on";
  // Secrets are in the list for those who may write ACLs. They are neither searched nor shown.
  const tokens = useHits<Token[]>("acl/tokens", withAcls, (found) =>
    found.map((each) => ({ name: tokenName(each), more: each.AccessorID, to: paths.acls(dc, "tokens", each.AccessorID) })), ["acl:read"]);
  const named = (kind: "policies" | "roles") => (found: (Policy | Role)[]) =>
    found.map(({ ID, Name, Description }) => ({ name: Name, more: Description, to: paths.acls(dc, kind, ID) }));
  const policies = useHits("acl/policies", withAcls, named("policies"), ["acl:read"]);
  const roles = useHits("acl/roles", withAcls, named("roles"), ["acl:read"]);
  return (
    <>
      <PageHead title="Search" />
      <SearchPanel dc={dc} prefix="">
        {wanted ? (
          <div class="columns">
            <Matching text={text} one="service" icon="services" all={paths.services(dc) + all} rows={services} />
            <InstanceHits dc={dc} text={text} />
            <Matching text={text} one="node" icon="server" all={paths.nodes(dc) + all} rows={nodes} />
            <Matching text={text} one="session" icon="session" all={paths.sessions(dc) + all} rows={sessions} />
            <Matching text={text} one="token" icon="user" all={paths.acls(dc, "tokens") + all} rows={tokens} />
            <Matching text={text} one="policy" many="policies" icon="lock" all={paths.acls(dc, "policies") + all} rows={policies} />
            <Matching text={text} one="role" icon="lock" all={paths.acls(dc, "roles") + all} rows={roles} />
          </div>
        ) : <p class="hint">Finds keys, services, tags, instances, nodes, addresses and sessions{access.value === "on" && ", and tokens, policies and roles"}.</p>}
      </SearchPanel>
    </>
  );
}

/** A list as hits. It is read when it is first `wanted`, and not again for another text. */
function useHits<T>(path: string, wanted: boolean, convert: (data: T) => Hit[], permission?: Permission): Hit[] {
  const [begun, setBegun] = useState(false);
  if (wanted && !begun) setBegun(true);
  const data = useLive<T>(wanted || begun ? path : null, { every: REFRESH_MS, permission }).data.value;
  return useMemo(() => (data ? convert(data) : []), [data]);
}

interface SectionProps {
  text: string;
  one: string;
  many?: string;
  icon: IconName;
}

/** The first of those that match, names that begin with the text before others. */
function Matching({ rows, all, ...section }: SectionProps & { rows: Hit[]; all: string }): JSX.Element | null {
  const found = useMemo(() => {
    const match = matcher(section.text);
    const [first = ""] = wordsOf(section.text);
    const begins = ({ name }: Hit) => Number(name.toLowerCase().startsWith(first));
    return rows
      .filter(({ name, more, tags = [] }) => match({ text: [name, more, ...tags].join("\n") }))
      .sort((a, b) => begins(b) - begins(a) || compareText(a.name, b.name));
  }, [rows, section.text]);
  return (
    <Section {...section} total={found.length} hits={found.slice(0, SHOWN_MAX)}>
      {found.length > SHOWN_MAX && <Link to={all}>All {formatNumber(found.length)}</Link>}
    </Section>
  );
}

/** The servers search instances: there can be too many to load. */
function InstanceHits({ dc, text }: { dc: string; text: string }): JSX.Element | null {
  const [result, setResult] = useState<Instances | Error>();
  const [expanded, setExpanded] = useState(false);
  useEffect(() => {
    const abort = new AbortController();
    const query = { stale: "", has: wordsOf(text), lacks: wordsOf(text, true) };
    const timer = setTimeout(() => {
      call<Instances>("GET", "internal/ui/instance-search", { query, signal: abort.signal }).then(
        ({ data }) => setResult(data),
        (error: Error) => abort.signal.aborted || setResult(error),
      );
    }, TYPING_PAUSE_MS);
    setResult(undefined);
    setExpanded(false);
    return () => {
      clearTimeout(timer);
      abort.abort();
    };
  }, [text]);
  if (result instanceof Error) {
    const missing = result instanceof HttpError && [404, 501].includes(result.status);
    return <p class="hint">Instances are not searched: {missing ? `the servers of ${dc} run Consul or an older release of pyconsul` : errorText(result)}.</p>;
  }
  if (!result) return null;
  const hits = result.Instances.slice(0, expanded ? undefined : SHOWN_MAX).map(({ ID, Service, Node, Address, Tags }) => (
    { name: ID, more: `${Service} on ${Node}, ${Address}`, tags: Tags, to: paths.instance(dc, Service, Node, ID) }
  ));
  return (
    <Section text={text} one="instance" icon="services" total={result.Total} hits={hits}>
      {hits.length < result.Instances.length ? <Button kind="small" onClick={() => setExpanded(true)}>Show more instances</Button>
        : hits.length < result.Total && <span class="hint">These are the first {hits.length}. Type more to find others.</span>}
    </Section>
  );
}

function Section({ text, one, many, icon, total, hits, children }: SectionProps & { total: number; hits: Hit[]; children: JSX.Element | false }): JSX.Element | null {
  if (total === 0) return null;
  const words = wordsOf(text);
  const matching = (tags: string[]) => tags.filter((tag) => words.some((word) => tag.toLowerCase().includes(word))).slice(0, SHOWN_MAX);
  return (
    <section>
      <h2>{plural(total, one, many)}</h2>
      <ul class="plain-list">
        {hits.map(({ name, more, tags = [], to }) => (
          <li key={to}>
            <Link class="row-link" data-row to={to}><Icon name={icon} /><span class="ellipsis">{name}</span></Link>{" "}
            <span class="hint break">{[more, ...matching(tags).map((tag) => `tag ${tag}`)].filter(Boolean).join(", ")}</span>
          </li>
        ))}
        {children && <li>{children}</li>}
      </ul>
    </section>
  );
}
