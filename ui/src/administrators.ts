// Keeps the only administrator from locking everybody out. An administrator is a token with the permission acl:write.
import { type Link, type Policy, type Role, type Token, readAgain } from "./acl";
import { call } from "./api";
import type { AclKind } from "./paths";
import { datacenter } from "./router";
import { aclLevel, lineOf, mistakesIn } from "./rules";

export interface AclChange {
  kind: AclKind;
  id: string;
  /** The record after the change; null: it is deleted. */
  after: object | null;
}

const read = async <T>(path: string) => (await call<T>("GET", `acl/${path}`)).data;

/** The templates whose policy has a rule for ACLs. */
const TEMPLATE_LEVELS: Record<string, string> = { "builtin/nomad-server": "write" };

const appliesHere = ({ Datacenters }: { Datacenters?: string[] | null }) => !Datacenters?.length || Datacenters.includes(datacenter);

/** A link that was just added in a form has only a name. */
const linked = <T extends Link>(all: T[], links: Link[] = []) =>
  all.filter((each) => links.some(({ ID, Name }) => (ID ? ID === each.ID : Name.toLowerCase() === each.Name.toLowerCase())));

/** Throws if the change takes acl:write from the last token that has it, or from the last such token that never expires. */
export async function checkAdministratorRemains({ kind, id, after }: AclChange): Promise<void> {
  const { data: own, status } = await call<Token>("GET", "acl/token/self", { accept: [403] });
  // A recovery token is not listed, and no change affects it.
  if (status === 403 || (kind === "tokens" && id !== own.AccessorID && !own.ExpirationTime)) return;
  const [roles, policies] = await Promise.all([read<Role[]>("roles"), read<Policy[]>("policies")]);
  const changed = <T extends Token | Role | Policy>(of: AclKind, all: T[]): T[] =>
    all.flatMap((each) => (of !== kind || ("AccessorID" in each ? each.AccessorID : each.ID) !== id ? each : after ? { ...each, ...after } : []));
  // The list of policies lacks their rules.
  const levels = new Map<Policy, string>();
  const isAdministrator = async (token: Token, allRoles: Role[], allPolicies: Policy[]) => {
    const holders = [token, ...linked(allRoles, token.Roles)];
    const links = holders.flatMap(({ Policies }) => Policies ?? []);
    const given: (string | undefined)[] = holders.flatMap(({ TemplatedPolicies }) => TemplatedPolicies ?? []).filter(appliesHere).map(({ TemplateName }) => TEMPLATE_LEVELS[TemplateName]);
    for (const policy of linked(allPolicies, links).filter(appliesHere)) {
      if (!levels.has(policy)) levels.set(policy, aclLevel(policy.Rules ?? (await readAgain<Policy>("policies", policy.ID)).Rules ?? "") ?? "");
      given.push(levels.get(policy));
    }
    return given.includes("write") && !given.includes("deny");
  };
  const [rolesAfter, policiesAfter] = [changed("roles", roles), changed("policies", policies)];
  const hasAny = async (tokens: Token[], allRoles: Role[], allPolicies: Policy[]) => {
    for (const token of tokens) if (await isAdministrator(token, allRoles, allPolicies)) return true;
    return false;
  };
  const losesAll = async (tokens: Token[]) => !(await hasAny(changed("tokens", tokens), rolesAfter, policiesAfter)) && hasAny(tokens, roles, policies);
  if (!own.ExpirationTime && !(await losesAll([own]))) return;
  const valid = (await read<Token[]>("tokens")).filter(({ ExpirationTime }) => !ExpirationTime || Date.parse(ExpirationTime) > Date.now());
  if (!(await losesAll(valid.filter(({ ExpirationTime }) => !ExpirationTime))) && !(await losesAll(valid))) return;
  // The servers would refuse most rules that cannot be read here, and with these the mistake is what the user must know.
  const rules = (after as Partial<Policy> | null)?.Rules ?? "";
  const [mistake] = aclLevel(rules) === null ? mistakesIn(rules) : [];
  if (mistake) throw new Error(`The policy was not saved. ${lineOf(rules, mistake)}: ${mistake.text}.`);
  throw new Error("Nothing was done: this would leave no token that may change tokens and policies for good. First give global-management to another token that never expires.");
}
