// The rules of a policy, read to say what is wrong with them and where. The agent has the last word; this is for people
// who write them. Grammar: HCL 1 with `resource "name" { policy = "level" }` and `resource = "level"`.
import { joinWords } from "./format";
import { jsonProblem } from "./json";

export interface Mistake {
  from: number;
  to: number;
  text: string;
}

interface Token {
  kind: "word" | "text" | "number" | "sign" | "end";
  value: string;
  from: number;
  to: number;
}

/** `key = value` or `key "name" { … }`. */
interface Item {
  keys: Token[];
  value: Token | Item[];
}

const NAMED = ["key", "service", "node", "session", "agent", "event", "query"];
const RESOURCES = [...NAMED, ...NAMED.map((name) => `${name}_prefix`)];
const SINGLE = ["acl", "keyring", "mesh", "operator", "peering"];
const LEVELS = ["deny", "read", "write"];

class SyntaxMistake extends Error {
  constructor(readonly from: number, readonly to: number, text: string) {
    super(text);
  }
}

const TOKEN = /(?:[ \t\r\n,]+|#.*|\/\/.*|\/\*[^]*?\*\/)*(?:([A-Za-z_][\w.-]*)|("(?:[^"\\\n]|\\.)*")|(-?\d[\w.]*)|([{}=[\]])|([^]))?/y;

function tokens(text: string): Token[] {
  const found: Token[] = [];
  TOKEN.lastIndex = 0;
  for (;;) {
    const match = TOKEN.exec(text) as RegExpExecArray;
    const [, word, quoted, number, sign, other] = match;
    const to = TOKEN.lastIndex;
    const value = word ?? quoted ?? number ?? sign ?? other ?? "";
    const from = to - value.length;
    if (other === '"') throw new SyntaxMistake(from, endOfLine(text, from), "This text has no closing quote");
    if (other === "'") throw new SyntaxMistake(from, endOfLine(text, from), 'Write texts in double quotes: "read"');
    if (other !== undefined) throw new SyntaxMistake(from, to, `${other} has no meaning here`);
    const kind = word !== undefined ? "word" : quoted !== undefined ? "text" : number !== undefined ? "number" : sign !== undefined ? "sign" : "end";
    found.push({ kind, value: quoted === undefined ? value : value.slice(1, -1), from, to });
    if (kind === "end") return found;
  }
}

const endOfLine = (text: string, from: number) => (text.indexOf("\n", from) < 0 ? text.length : text.indexOf("\n", from));

class Parser {
  private at = 0;

  constructor(private readonly all: Token[]) {}

  /** Up to the closing brace of `opened`; without it, to the end. */
  items(opened?: Token): Item[] {
    const found: Item[] = [];
    for (;;) {
      const token = this.all[this.at];
      if (token.kind === "end") {
        if (opened) throw new SyntaxMistake(opened.from, opened.to, "This block is not closed: } is missing");
        return found;
      }
      if (token.value === "}" && token.kind === "sign") {
        if (!opened) throw new SyntaxMistake(token.from, token.to, "There is no block to close here");
        this.at++;
        return found;
      }
      found.push(this.item());
    }
  }

  private item(): Item {
    const keys: Token[] = [];
    for (;;) {
      const token = this.all[this.at];
      if (token.kind === "word" || token.kind === "text") keys.push(token);
      else if (keys.length === 0) throw new SyntaxMistake(token.from, token.to, `A rule begins with a word such as key_prefix, not with ${token.value}`);
      else if (token.value === "=" || token.value === "{") return { keys, value: this.value(keys) };
      else {
        const last = keys[keys.length - 1];
        throw new SyntaxMistake(keys[0].from, last.to, `After ${last.value || '""'} comes { or =`);
      }
      this.at++;
    }
  }

  private value(keys: Token[]): Token | Item[] {
    let token = this.all[this.at++];
    if (token.value === "=") {
      if (keys.length > 1) throw new SyntaxMistake(token.from, token.to, "After a name comes a block, without =");
      token = this.all[this.at++];
    }
    if (token.kind === "sign" && token.value === "{") return this.items(token);
    if (token.kind === "text") return token;
    if (token.kind === "word") throw new SyntaxMistake(token.from, token.to, `Put it in quotes: "${token.value}"`);
    throw new SyntaxMistake(keys[0].from, token.to, `${keys[0].value} needs a value in quotes`);
  }
}

/** All mistakes that can be told apart; only the first one if the text cannot be read to its end. */
export function mistakesIn(text: string): Mistake[] {
  if (text.trimStart().startsWith("{")) {
    const problem = jsonProblem(text);
    if (!problem) return [];
    const from = text.split("\n").slice(0, problem.line - 1).join("\n").length + problem.column - (problem.line > 1 ? 0 : 1);
    return [{ from, to: from + 1, text: `Not valid JSON: ${problem.message}` }];
  }
  try {
    return new Parser(tokens(text)).items().flatMap(judge);
  } catch (error) {
    if (!(error instanceof SyntaxMistake)) throw error;
    return [{ from: error.from, to: error.to, text: error.message }];
  }
}

/**
 * The level that the rules give on `acl` itself, as "write"; "" if they give none, and null if they cannot be read.
 * As on the servers, a level with capital letters may deny, but grants nothing.
 */
export function aclLevel(text: string): string | null {
  let given: [string, unknown][];
  const decoded = ({ kind, value }: Token) => (kind === "text" ? (JSON.parse(`"${value}"`) as string) : value);
  try {
    given = text.trimStart().startsWith("{")
      ? Object.entries(JSON.parse(text) as object)
      : new Parser(tokens(text)).items().map(({ keys, value }) => [decoded(keys[0]), Array.isArray(value) ? "" : decoded(value)]);
  } catch (error) {
    if (error instanceof SyntaxMistake || error instanceof SyntaxError) return null;
    throw error;
  }
  const level = String([...new Map(given)].findLast(([name]) => name.toLowerCase() === "acl")?.[1] ?? "");
  return level.toLowerCase() === "deny" ? "deny" : LEVELS.includes(level) ? level : "";
}

/** As "Line 3". */
export const lineOf = (text: string, { from }: Mistake): string => `Line ${text.slice(0, from).split("\n").length}`;

const mistake = ({ from, to }: Token, text: string): Mistake[] => [{ from, to, text }];

function judge({ keys: [resource, ...names], value }: Item): Mistake[] {
  const given = resource.value.toLowerCase();
  const all = [...RESOURCES, ...SINGLE];
  if (!all.includes(given)) {
    const near = all.find((each) => isNear(given, each));
    const unknown = mistake(resource, `There is no resource ${resource.value}, so this has no effect. ${near ? `Did you mean ${near}?` : `There are ${joinWords([...NAMED, ...SINGLE])}`}`);
    return near ? [...unknown, ...judgeRule(near, resource, names, value)] : unknown;
  }
  return judgeRule(given, resource, names, value);
}

function judgeRule(word: string, resource: Token, names: Token[], value: Item["value"]): Mistake[] {
  if (SINGLE.includes(word)) {
    return Array.isArray(value) ? mistake(resource, `${word} takes a level alone: ${word} = "read"`) : judgeLevel(value, LEVELS);
  }
  const example = `${word} "${word.endsWith("_prefix") ? "" : "name"}" { policy = "read" }`;
  if (!Array.isArray(value)) return mistake(resource, `${word} needs a name and a block: ${example}`);
  if (names.length > 1) return mistake(names[1], `${word} takes one name only`);
  if (names.length === 1) return judgeBody(word, names[0], value);
  // key = { "name" = { policy = "read" } }
  if (value.some((item) => !Array.isArray(item.value))) return mistake(resource, `${word} needs a name: ${example}`);
  return value.flatMap((item) => judgeBody(word, item.keys[0], item.value as Item[]));
}

function judgeBody(resource: string, name: Token, body: Item[]): Mistake[] {
  const found: Mistake[] = [];
  let level = false;
  for (const { keys: [key], value } of body) {
    const word = key.value.toLowerCase();
    const known = word === "policy" || (word === "intentions" && resource.startsWith("service"));
    level ||= word === "policy";
    if (!known) found.push(...mistake(key, `${key.value} has no meaning here${isNear(word, "policy") ? ": write policy" : ""}`));
    else if (Array.isArray(value)) found.push(...mistake(key, `${word} needs a level: ${word} = "read"`));
    else found.push(...judgeLevel(value, word === "policy" && resource.startsWith("key") ? [...LEVELS, "list"] : LEVELS));
  }
  if (!level && found.length === 0) found.push(...mistake(name, `The block lacks its level: policy = "read"`));
  return [...judgeName(resource, name), ...found];
}

/** Names that are valid, but do not match what they seem to. */
function judgeName(resource: string, name: Token): Mistake[] {
  if (resource.startsWith("key") && name.value.startsWith("/")) return mistake(name, `Keys do not begin with a slash: write "${name.value.replace(/^\/+/, "")}"`);
  if (!name.value.includes("*")) return [];
  return mistake(name, `* is no wildcard here, and matches only itself. For all names that begin alike, write ${resource.replace("_prefix", "")}_prefix "${name.value.split("*")[0]}"`);
}

function judgeLevel(level: Token, levels: string[]): Mistake[] {
  if (levels.includes(level.value)) return [];
  const small = level.value.toLowerCase();
  if (levels.includes(small)) return mistake(level, `With capital letters, ${level.value} has little or no effect: write ${small}`);
  return mistake(level, `${level.value || "Nothing"} is no level here: write ${joinWords(levels, "or")}`);
}

/** At most two letters differ. */
function isNear(a: string, b: string): boolean {
  let row = [...b, ""].map((_, at) => at);
  for (let i = 1; i <= a.length; i++) {
    const next = [i];
    for (let j = 1; j <= b.length; j++) next.push(Math.min(next[j - 1] + 1, row[j] + 1, row[j - 1] + Number(a[i - 1] !== b[j - 1])));
    row = next;
  }
  return row[b.length] <= 2;
}
