// Looks through the names of keys for Docker's, which are elsewhere if the engines were given a path or the option kv.path.
//
// With consul://HOST/PATH, all keys are below PATH/docker/. With kv.path=FOLDER, the engines register in PATH/FOLDER/.
import { asText, fromBase64 } from "./bytes";
import { type DockerLocation, ENGINE_KEYS, NETWORK_KEYS, USUAL } from "./docker-prefix";
import { LOCK_FLAGS, type RawEntry, positionOf } from "./kv";
import { readPage } from "./listing";

const PAGES_MAX = 5;
/** Of the other folders with keys that are named like an address, so many are read. */
const FOLDERS_MAX = 5;
const ADDRESS_AT_END = /[^/]+:\d+$/;

async function firstNames(): Promise<string[]> {
  const found: string[] = [];
  for (let page = 0, after = ""; page < PAGES_MAX; page++) {
    const [names, next] = await readPage<string>("", { keys: "", stale: "" }, after);
    found.push(...names);
    if (!next) break;
    // A top folder that fills a whole page is skipped.
    const top = `${positionOf(names[0] ?? "").split("/")[0]}/`;
    after = next.startsWith(top) ? `${top}\xff` : next;
  }
  return found;
}

/** The prefixes of those names that have something below `folder` of Docker's keys. */
function prefixesWith(names: string[], folder: string): string[] {
  return [...new Set(names.flatMap((name) => {
    const at = `/${name}`.indexOf(`/${USUAL}${folder}`);
    return at >= 0 && !name.endsWith(folder) ? name.slice(0, at) + USUAL : [];
  }))];
}

/** An engine holds a key with the flags of a lock, which has its address as name and as value. */
async function holdsEngines(folder: string): Promise<boolean> {
  const [entries] = await readPage<RawEntry>(folder, { recurse: "", stale: "", "page-size": 3 });
  return entries.some(({ Key, Value, Session, Flags }) => Session && Flags === LOCK_FLAGS && Key === folder + asText(fromBase64(Value)));
}

/** Where engines are registered, else where networks are left; null if neither is found. `chosen`: the only prefix to consider, or "". */
export async function locateDocker(chosen: string): Promise<DockerLocation | null> {
  const names = await firstNames();
  const usual = (prefix: string, hasEngines: boolean) => ({ prefix, engines: prefix + ENGINE_KEYS, hasEngines });
  const registered = prefixesWith(names, ENGINE_KEYS);
  if (!chosen && registered.length > 0) return usual(registered[0], true);
  const prefixes = chosen ? [chosen] : prefixesWith(names, NETWORK_KEYS);
  const folders = new Set(names.filter((name) => ADDRESS_AT_END.test(name)).map((name) => name.replace(ADDRESS_AT_END, "")));
  for (const prefix of registered) folders.delete(prefix + ENGINE_KEYS);
  for (const engines of [...folders].slice(0, FOLDERS_MAX)) {
    // Of the paths that the folder is below, the longest is that of its engines.
    const [prefix] = (chosen ? prefixes : [...prefixes, USUAL]).filter((each) => engines.startsWith(each.slice(0, -USUAL.length))).sort((a, b) => b.length - a.length);
    if (prefix && await holdsEngines(engines)) return { prefix, engines, hasEngines: true };
  }
  return chosen || prefixes.length === 0 ? null : usual(prefixes.includes(USUAL) ? USUAL : prefixes[0], false);
}
