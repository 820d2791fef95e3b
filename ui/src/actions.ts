// Maintenance, deregistration and force-leave: who can do them, their requests, and their commands.
//
// Maintenance and the instances of a live agent belong to that agent: anti-entropy undoes what is changed in the
// catalog. Agent endpoints ignore `?dc=` and act on the agent that gets the request, whatever page is shown.
import { call } from "./api";
import { shellArgument, shellWord } from "./format";
import { type CheckRow, GOSSIP, type ServiceRow, isMaintenance } from "./health";
import { type Member, statusWord } from "./members";
import { datacenter, isElsewhere } from "./router";

/** An instance, or without `service` a node. `checks` has at least those of the node and of the instance. */
export interface Target {
  node: string;
  service?: ServiceRow;
  checks: CheckRow[];
}

/** The agent of a node: the one that serves the web UI, another live one, a failed one, or none (an external node). */
export type Agent = "this" | "other" | "failed" | "none";

const SERVING_NODE = document.documentElement.dataset.node ?? "";

/** The checks of an instance without those of its node, or those of a node without those of its instances. */
const ownChecks = ({ service, checks }: Target) => checks.filter(({ ServiceID }) => ServiceID.toLowerCase() === (service?.ID.toLowerCase() ?? ""));

export function agentOf({ node, checks }: Target): Agent {
  if (!isElsewhere && node.toLowerCase() === SERVING_NODE.toLowerCase()) return "this";
  const gossip = checks.find(({ CheckID }) => CheckID === GOSSIP);
  return !gossip ? "none" : gossip.Status === "critical" ? "failed" : "other";
}

export const hasLiveAgent = (target: Target): boolean => ["this", "other"].includes(agentOf(target));

/** The check of its own maintenance mode, not of its node's. */
export const maintenanceOf = (target: Target): CheckRow | undefined => ownChecks(target).find(isMaintenance);
export const hasMaintenance = (target: Target): boolean => maintenanceOf(target) !== undefined;

/** What the checks say of an instance. Maintenance says nothing, and neither do the node's checks while its agent lives. */
export function lifeOf(target: Target): "dead" | "alive" | "unchecked" {
  const ofNode = hasLiveAgent(target) ? [] : ownChecks({ ...target, service: undefined });
  const real = [...ownChecks(target), ...ofNode].filter((check) => !isMaintenance(check));
  if (real.some(({ Status }) => Status === "critical")) return "dead";
  return real.some(({ ServiceID }) => ServiceID !== "") ? "alive" : "unchecked";
}

/** The target as the leader has it now; null if it is gone. */
export async function readAgain({ node, service }: Target): Promise<Target | null> {
  const { data, status } = await call<{ Services: ServiceRow[] | null; Checks: CheckRow[] | null }>(
    "GET", `internal/ui/node/${encodeURIComponent(node)}`, { query: { consistent: "" }, accept: [404] },
  );
  if (status === 404) return null;
  const found = data.Services?.find(({ ID }) => ID === service?.ID);
  return service && !found ? null : { node, service: found, checks: data.Checks ?? [] };
}

/** The status of a member in gossip now; "" if it is none. */
export async function readMemberStatus(node: string): Promise<string> {
  const member = (await call<Member[]>("GET", "agent/members")).data.find(({ Name }) => Name === node);
  return member ? statusWord(member) : "";
}

// With `if-node`, an agent refuses what is meant for another: a load balancer may choose one for each request.

export async function setMaintenance({ node, service }: Target, enable: boolean, reason: string): Promise<void> {
  const path = service ? `agent/service/maintenance/${encodeURIComponent(service.ID)}` : "agent/maintenance";
  await call("PUT", path, { query: { enable: String(enable), reason: (enable && reason) || undefined, "if-node": node } });
}

export async function deregister(target: Target, id: string): Promise<void> {
  if (agentOf(target) === "this") await call("PUT", `agent/service/deregister/${encodeURIComponent(id)}`, { query: { "if-node": target.node } });
  // This endpoint ignores `?dc=` too: only the body names the datacenter.
  else await call("PUT", "catalog/deregister", { body: JSON.stringify({ Datacenter: isElsewhere ? datacenter : "", Node: target.node, ServiceID: id }) });
}

export async function forceLeave(node: string, prune: boolean): Promise<void> {
  await call("PUT", `agent/force-leave/${encodeURIComponent(node)}`, { query: { prune: prune ? "" : undefined } });
}

export function maintenanceCommand({ service }: Target, enable: boolean, reason: string): string {
  const words = ["pyconsul maint", enable ? "-enable" : "-disable", service && `-service=${shellWord(service.ID)}`, enable && reason && `-reason=${shellWord(reason)}`];
  return words.filter(Boolean).join(" ");
}

export const deregisterCommand = (id: string): string => `pyconsul services deregister -id=${shellWord(id)}`;

export const forceLeaveCommand = (node: string, prune: boolean): string => `pyconsul force-leave ${prune ? "-prune " : ""}${shellArgument(node)}`;
