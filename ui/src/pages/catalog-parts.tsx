// What the pages of nodes and services have in common: states, tags, sources and lost servers.
import type { JSX } from "preact";
import { isOutdated } from "../cluster";
import { termFor } from "../filter";
import { formatNumber, joinWords, plural } from "../format";
import { type State, type Tally, stateOfTally, wordFor } from "../health";
import type { LostServer } from "../lost-servers";
import { paths } from "../paths";
import { setQuery } from "../router";
import { Badge, Link, Notice, Status, StatusOf } from "../ui";
import { Absent, type Claim } from "../waiting";

export function StateOf({ state }: { state: State }): JSX.Element {
  return state === "empty" ? <span class="hint">{wordFor(state)}</span> : state === "passing" ? <Passing /> : <StatusOf word={state} />;
}

/** Only a leader records that a check fails. So without one, or without the agent, nothing is known to pass. */
function Passing({ count }: { count?: number }): JSX.Element {
  const word = !isOutdated.value ? "passing" : (count ?? 1) === 1 ? "was passing" : "were passing";
  return <Status level={isOutdated.value ? "none" : "ok"}>{count ? `${formatNumber(count)} ${word}` : word}</Status>;
}

/** As "2 critical, 1 in maintenance"; "" if all is well. */
export function exceptions({ critical, warning, maintenance }: Pick<Tally, "critical" | "warning" | "maintenance">): string {
  const counts: [number, string][] = [[critical, "critical"], [warning, "warning"], [maintenance, "in maintenance"]];
  return counts.filter(([count]) => count > 0).map(([count, word]) => `${formatNumber(count)} ${word}`).join(", ");
}

/** How many instances there are, and how many of them are in the worst state. */
export function InstanceCounts({ counts, claim }: { counts: Tally; claim: Claim }): JSX.Element {
  const { total } = counts;
  const state = stateOfTally(counts);
  if (total === 0) return <Absent text="none" {...claim} />;
  if (state === "critical" || state === "warning")
    return <Status level={state === "critical" ? "bad" : "warn"}>{formatNumber(counts[state])} of {formatNumber(total)} {state}</Status>;
  if (counts.maintenance > 0) return <Status level="none">{formatNumber(counts.maintenance)} of {formatNumber(total)} in maintenance</Status>;
  return state === "passing" ? <Passing count={total} /> : <Status level="none">{formatNumber(total)} without checks</Status>;
}

const LOST_NAMED_MAX = 5;

export function LostServers({ dc, servers }: { dc: string; servers: LostServer[] }): JSX.Element {
  const notices = servers.map(({ name, phrase, node }) => {
    const services = [...new Set(node?.instances.map(({ service }) => service.Service))].sort();
    return (
      <Notice key={name} level={node ? "bad" : "warn"} title={`The server ${name} ${phrase}.`}>
        <p>
          {node ? `Its instances of ${services.length > LOST_NAMED_MAX ? plural(services.length, "service") : joinWords(services)} are lost. Only this tab still lists them.`
            : "Its services are no longer listed, so some may be down although no check fails."}
          {" "}If it will not return, remove <Link to={paths.node(dc, name)}>this server</Link> from the members.
        </p>
      </Notice>
    );
  });
  return <>{notices}</>;
}

export function Sources({ sources }: { sources: string[] }): JSX.Element {
  return <>{sources.filter(Boolean).map((source) => <Badge key={source} kind="source" title={`Registered by ${source}`}><span class="sr-only">registered by </span>{source}</Badge>)}</>;
}

/** The characters of tags in a row of a list, unless each tag is longer. Each tag counts `TAG_MARGIN` more. */
const ROW_CHARACTERS = 90;
const TAG_MARGIN = 4;

/** The tags that fit a row, whole, and a link to all. `filters`: a click on a tag filters the list by it. */
export function RowTags({ tags, all, filters = false }: { tags: string[]; all: string; filters?: boolean }): JSX.Element | null {
  if (tags.length === 0) return null;
  const shown: string[] = [];
  let room = ROW_CHARACTERS;
  for (const tag of tags) {
    if (tag.length > room) continue;
    shown.push(tag);
    room -= tag.length + TAG_MARGIN;
  }
  if (shown.length === 0) shown.push(tags[0]);
  const left = tags.length - shown.length;
  return (
    <span class="marks tags">
      <span class="shown-tags">
        {shown.map((tag, at) => filters
          ? <button key={at} type="button" class="badge tag" title={tag} onClick={() => setQuery("filter", termFor("tag", tag))}>{tag}</button>
          : <Badge key={at} title={tag}>{tag}</Badge>)}
      </span>
      {left > 0 && <Link class="more-tags" to={all}>{formatNumber(left)} more<span class="sr-only"> {left === 1 ? "tag" : "tags"}</span></Link>}
      {/* For rows of fixed height, where only the layout knows what is cut off. */}
      <Link class="all-tags" to={all}>{plural(tags.length, "tag")}</Link>
    </span>
  );
}

export function AllTags({ tags }: { tags: string[] }): JSX.Element {
  return <ul class="marks tags" aria-label="Tags">{tags.map((tag, at) => <li key={at} class="badge">{tag}</li>)}</ul>;
}
