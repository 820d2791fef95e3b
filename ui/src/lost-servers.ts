// Dead servers that the catalog has dropped. Their services went with them, so no check says that those are down.
import { useMemo } from "preact/hooks";
import { type CatalogNode, GOSSIP, type NodeRow, SERVERS, isUnreachable, nodeOf } from "./health";
import { ALIVE, FAILED, LEFT_OR_REMOVED, REMOVED, fatePhrase, isServer, lacksServers, useFates, useMembers } from "./members";

export interface LostServer {
  name: string;
  /** As "has failed, and was removed". */
  phrase: string;
  /** False if it may have left on purpose. */
  isDead: boolean;
  /** With the instances that this tab last saw on it; undefined if it saw none, or if the server may have left on purpose. */
  node?: CatalogNode;
}

const NONE: CatalogNode[] = [];

/**
 * A server is lost until it is in the catalog again, is forced to leave, or is forgotten by gossip.
 *
 * `registered`: the nodes of the catalog. `departed`: the nodes that this tab has seen vanish from there.
 */
export function useLosses(registered: NodeRow[] | undefined, departed = NONE): LostServer[] {
  const members = useMembers().data.value;
  const missing = useMemo(
    () => (members ?? []).filter((member) => isServer(member) && registered?.every(({ Node, ID }) => ID !== member.Tags.id && Node.toLowerCase() !== member.Name.toLowerCase())),
    [members, registered],
  );
  const fateOf = useFates(missing);
  return missing.flatMap((member) => {
    const last = departed.find(({ Node }) => Node === member.Name);
    const seenFailing = last !== undefined && isUnreachable(last.checks);
    const fate = fateOf(member) || LEFT_OR_REMOVED;
    // Members are polled, so one that is still listed as alive may have died since.
    const isDead = member.Status === FAILED || fate === REMOVED || (seenFailing && (member.Status === ALIVE || fate === LEFT_OR_REMOVED));
    if (!isDead && !(fate === LEFT_OR_REMOVED && lacksServers(members ?? []))) return [];
    return { name: member.Name, phrase: fatePhrase(isDead ? REMOVED : fate), isDead, node: last && isDead ? asLost(last) : undefined };
  });
}

const lostNodes = new WeakMap<CatalogNode, CatalogNode | undefined>();

/** The node as an unreachable one, without its outdated checks; undefined if it ran nothing but the server. */
function asLost(last: CatalogNode): CatalogNode | undefined {
  if (!lostNodes.has(last)) {
    const services = last.instances.map(({ service }) => service).filter(({ ID }) => ID !== SERVERS);
    const check = { Node: last.Node, CheckID: GOSSIP, ServiceID: "", Status: "critical", Output: "The server was removed from the catalog with its services." };
    lostNodes.set(last, services.length > 0 ? nodeOf({ ...last, lost: true }, services, [check]) : undefined);
  }
  return lostNodes.get(last);
}
