// Search over everything that the token may see: services, instances, nodes, sessions, ACL records, keys.
import type { JSX } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { type Policy, type Role, type Token, tokenName } from "../acl";
import { errorText } from "../api";
import { SERVICES, SESSIONS, thatYouMaySee } from "../coverage";
import { matcher, usesField, wordsOf } from "../filter";
import { formatNumber, plural } from "../format";
import type { NodeRow } from "../health";
import { Icon, type IconName } from "../icons";
import { type Live, useLive } from "../live";
import { useLosses } from "../lost-servers";
import { paths } from "../paths";
import { access, may, tokenUnknown } from "../permissions";
import { location_ } from "../router";
import { useSessions } from "../sessions";
import { compareText } from "../table";
import { Button, Link, PageHead } from "../ui";
import { LostServers } from "./catalog-parts";
import { SearchPanel, TYPING_PAUSE_MS } from "./kv-search";

const SHOWN_MAX = 5;
const LETTERS_MIN = 2;
/** Lists are read whole and searched here, and read again so often. */
const REFRESH_MS = 5000;
/** A list of 5,000 rows is read once a minute. */
const ROW_REST_MS = 12;
const FIELDS = ["tag"];
const NO_ENDPOINT = [404, 501];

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

/** What one list has for the search text. */
interface Found {
  live: Live<unknown>;
  /** Names that begin with the text come first. */
  hits: Hit[];
}

export function SearchPage({ dc }: { dc: string }): JSX.Element {
  const text = location_.value.query.get("q") ?? "";
  const wanted = text.length >= LETTERS_MIN;
  const all = `?filter=${encodeURIComponent(text)}`;
  const services = useHits(text, useList<Record<string, string[]>>("catalog/services", wanted), (found) =>
    Object.entries(found).map(([name, tags]) => ({ name, more: "", tags, to: paths.service(dc, name) })));
  const registered = useList<NodeRow[]>("catalog/nodes", wanted);
  const lost = useLosses(registered.data.value);
  const nodes = useHits(text, registered, (found) =>
    found.map(({ Node, Address }) => ({ name: Node, more: Address, to: paths.node(dc, Node) })));
  const sessions = useHits(text, useSessions(), (found) =>
    found.map(({ ID, Name }) => ({ name: Name || ID, more: Name ? ID : "", to: `${paths.sessions(dc)}?filter=${ID}` })));
  const withAcls = wanted && access.value === "on" && may("acl:read") === true;
  // Secrets are in the list for those who may write ACLs. They are neither searched nor shown.
  const tokens = useHits(text, useList<Token[]>("acl/tokens", withAcls), (found) =>
    found.map((each) => ({ name: tokenName(each), more: each.AccessorID, to: paths.acls(dc, "tokens", each.AccessorID) })));
  const named = (kind: "policies" | "roles") => (found: (Policy | Role)[]) =>
    found.map(({ ID, Name, Description }) => ({ name: Name, more: Description, to: paths.acls(dc, kind, ID) }));
  const policies = useHits(text, useList<Policy[]>("acl/policies", withAcls), named("policies"));
  const roles = useHits(text, useList<Role[]>("acl/roles", withAcls), named("roles"));
  // The servers know no fields, and would find a tag in a longer one.
  const byTag = usesField(text, "tag");
  const instances = useInstances(wanted && !byTag ? text : "");
  const lists = [services, nodes, sessions, ...(withAcls ? [tokens, policies, roles] : [])];
  const isNothing = lists.every(({ live, hits }) => live.at.value > 0 && hits.length === 0) && (byTag || instances.data.value?.Total === 0);
  return (
    <>
      <PageHead title="Search" />
      <SearchPanel dc={dc} prefix="">
        {wanted ? (
          <>
            {isNothing && <LostServers dc={dc} servers={lost} />}
            {isNothing && <p>No service{!byTag && ", instance"}, node{withAcls ? ", session, token, policy or role" : " or session"}{thatYouMaySee([...SERVICES, ...SESSIONS])} matches “{text}”.</p>}
            <div class="columns">
              <Matching text={text} one="service" icon="services" all={paths.services(dc) + all} found={services} />
              <InstanceHits key={text} dc={dc} text={text} live={instances} />
              <Matching text={text} one="node" icon="server" all={paths.nodes(dc) + all} found={nodes} />
              <Matching text={text} one="session" icon="session" all={paths.sessions(dc) + all} found={sessions} />
              <Matching text={text} one="token" icon="user" all={paths.acls(dc, "tokens") + all} found={tokens} />
              <Matching text={text} one="policy" many="policies" icon="lock" all={paths.acls(dc, "policies") + all} found={policies} />
              <Matching text={text} one="role" icon="lock" all={paths.acls(dc, "roles") + all} found={roles} />
            </div>
          </>
        ) : <p class="hint">Finds keys, services, tags, instances, nodes, addresses and sessions{access.value === "on" && ", and tokens, policies and roles"}.</p>}
      </SearchPanel>
    </>
  );
}

/** It is read from when it is first `wanted`, and not anew for another text. */
function useList<T extends object>(path: string, wanted: boolean): Live<T> {
  const [begun, setBegun] = useState(false);
  if (wanted && !begun) setBegun(true);
  return useLive<T>(wanted || begun ? path : null, { every: REFRESH_MS, restMs: (rows) => Object.keys(rows).length * ROW_REST_MS });
}

function useHits<T>(text: string, live: Live<T>, convert: (data: T) => Hit[]): Found {
  const data = live.data.value;
  const hits = useMemo(() => {
    if (!data || text.length < LETTERS_MIN) return [];
    const match = matcher(text, FIELDS);
    const [first = ""] = wordsOf(text);
    const begins = ({ name }: Hit) => Number(name.toLowerCase().startsWith(first));
    return convert(data)
      .filter(({ name, more, tags = [] }) => match({ text: [name, more, ...tags].join("\n"), fields: { tag: tags } }))
      .sort((a, b) => begins(b) - begins(a) || compareText(a.name, b.name));
  }, [data, text]);
  return { live, hits };
}

/** The servers search instances, once the typing has paused: there can be too many to load. */
function useInstances(text: string): Live<Instances> {
  const [settled, setSettled] = useState("");
  useEffect(() => {
    const timer = setTimeout(() => setSettled(text), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return useLive(text && text === settled ? "internal/ui/instance-search" : null, { every: 2 * REFRESH_MS, query: { has: wordsOf(text), lacks: wordsOf(text, true) } });
}

interface SectionProps {
  text: string;
  one: string;
  many?: string;
  icon: IconName;
}

function Matching({ found: { live, hits }, all, ...section }: SectionProps & { found: Found; all: string }): JSX.Element | null {
  if (live.at.value === 0 && live.error.value) return <NotSearched what={section.many ?? `${section.one}s`} why={errorText(live.error.value)} />;
  return (
    <Section {...section} total={hits.length} hits={hits.slice(0, SHOWN_MAX)}>
      {hits.length > SHOWN_MAX && <Link to={all}>All {formatNumber(hits.length)}</Link>}
    </Section>
  );
}

/** With an unknown token, the banner says once why nothing is searched. */
function NotSearched({ what, why }: { what: string; why: string }): JSX.Element | null {
  return tokenUnknown.value ? null : <p class="hint">{what[0].toUpperCase() + what.slice(1)} are not searched: {why}.</p>;
}

function InstanceHits({ dc, text, live }: { dc: string; text: string; live: Live<Instances> }): JSX.Element | null {
  const [expanded, setExpanded] = useState(false);
  const result = live.data.value;
  if (NO_ENDPOINT.includes(live.status.value)) return <NotSearched what="instances" why={`the servers of ${dc} run Consul or an older release of pyconsul`} />;
  if (!result) return live.error.value && <NotSearched what="instances" why={errorText(live.error.value)} />;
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
  const words = wordsOf(text, false, FIELDS);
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
