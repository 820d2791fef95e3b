// Where the content path alone, and logging in, lead: to the first page on which the token sees something.
import { call } from "./api";
import { commonFolder } from "./kv";
import { folderPath, keyPath, paths } from "./paths";
import { access, allowed } from "./permissions";
import { go, href, location_ } from "./router";
import { startPage } from "./settings";

/** A key or prefix that the token's rules name. */
export interface KeyRule {
  Name: string;
  Prefix: boolean;
}

export const KEY_RULES = "internal/acl/readable-keys";

export const pathOfRule = (dc: string, { Name, Prefix }: KeyRule): string =>
  Prefix && (Name === "" || Name.endsWith("/")) ? folderPath(dc, Name) : keyPath(dc, Name);

/** The entries of a list or object; none if it is refused, or the servers do not have the endpoint. */
async function entries<T>(path: string, query: Record<string, string> = {}): Promise<T[]> {
  const { data, status } = await call<Record<string, T> | null>("GET", path, { query: { stale: "", ...query }, accept: [401, 403, 404, 501] });
  return status === 200 ? Object.values(data ?? {}) : [];
}

const hasAny = async (path: string, query?: Record<string, string>) => (await entries(path, query)).length > 0;

/** With only some of the nodes, the overview would count too few servers. */
const seesCluster = async () => (await allowed("node:read")) && (await hasAny("agent/members", { filter: "Tags.role==consul" }));

async function keysPage(dc: string): Promise<string | false> {
  const rules = await entries<KeyRule>(KEY_RULES);
  if (rules.length === 0) return (await hasAny("kv/", { keys: "", separator: "/", "page-size": "1" })) && folderPath(dc, "");
  return rules.length === 1 && !rules[0].Prefix ? pathOfRule(dc, rules[0]) : folderPath(dc, commonFolder(rules.map(({ Name }) => Name)));
}

/** Each gives its page if the token sees something there. */
const CANDIDATES: ((dc: string) => Promise<string | false>)[] = [
  async (dc) => startPage.peek() === "overview" && (await seesCluster()) && paths.overview(dc),
  async (dc) => (await hasAny("internal/ui/services")) && paths.services(dc),
  keysPage,
  async (dc) => (await hasAny("catalog/nodes")) && paths.nodes(dc),
  async (dc) => access.peek() === "on" && (await allowed("acl:read")) && paths.acls(dc),
  async (dc) => (await hasAny("catalog/services")) && paths.services(dc),
  async (dc) => (await hasAny("session/list")) && paths.sessions(dc),
  async (dc) => access.peek() === "on" && (await allowed("event:read")) && paths.events(dc),
  async (dc) => (await allowed("intention:read", "*")) && paths.intentions(dc),
];

/** null: the token sees nothing. */
export async function findFirstPage(dc: string): Promise<string | null> {
  const usual = startPage.peek() === "services" ? paths.services(dc) : paths.overview(dc);
  try {
    for (const candidate of CANDIDATES) {
      if (access.peek() === "off") return usual;
      const path = await candidate(dc);
      if (path) return path;
    }
  } catch {
    return usual; // no leader, or no agent: that page and its banner say so
  }
  return null;
}

/** The address that was chosen for the token, and not asked for by the user. */
let chosen = "";

export function openFirstPage(path: string): void {
  go(path, true);
  chosen = location_.peek().path;
}

/** Before the page is loaded anew for another token: an address that was chosen for this one is given up. */
export function forgetFirstPage(): void {
  if (location_.peek().path === chosen) history.replaceState(history.state, "", href(""));
}

/** Chooses again after logging in. Other addresses stay, and say what is missing. */
export async function chooseAgain(): Promise<void> {
  const { route, path } = location_.peek();
  // If the agent does not answer, the overview says so.
  const leave = path === chosen || (route.page === "overview" && !(await seesCluster().catch(() => true)));
  if (leave && location_.peek().path === path) go("", true);
}
