// The search text of lists: words that must all occur, "two words" as one, -word to exclude, field:value or field:"a value".

export interface Searchable {
  /** All text of a row. */
  text: string;
  /** By name in lower case. */
  fields?: Record<string, string[]>;
  meta?: Record<string, string>;
}

export interface Term {
  not: boolean;
  field: string;
  text: string;
}

/** Among the fields of a list, it stands for all fields meta.KEY. */
export const META = "meta.";
const TERM = /(-?)(?:"([^"]*)"|([^\s:"]+):(?:"((?:\\.|[^"\\])*)"|(\S*))|\S+)/g;

/** Fields that match only whole values: "prod" is not "non-prod", and 10.0.0.1 is not 10.0.0.11. Others match in part. */
const EXACT = ["tag", "node", "host", "address", "network", META];

const kindOf = (field: string) => (field.startsWith(META) ? META : field);

export function termsOf(search: string, fields: string[]): Term[] {
  return [...search.toLowerCase().matchAll(TERM)].flatMap(([whole, minus, phrase, field = "", quoted, bare]) => {
    const not = minus === "-";
    if (fields.includes(kindOf(field))) return { not, field, text: quoted?.replace(/\\(.)/g, "$1") ?? bare };
    const text = phrase ?? whole.slice(minus.length);
    return text ? { not, field: "", text } : [];
  });
}

/** The search text that finds this value in a field. */
export function termFor(field: string, value: string): string {
  return `${field}:${/[\s"]/.test(value) ? `"${value.replace(/["\\]/g, "\\$&")}"` : value}`;
}

/** The values of a field meta.KEY in some metadata. */
export function metaValues(field: string, meta: Record<string, string> | null | undefined): string[] {
  const values = [];
  for (const key in meta) if (META + key.toLowerCase() === field) values.push(meta[key]);
  return values;
}

/** Whether a search has a term for this field. */
export const usesField = (search: string, field: string): boolean => termsOf(search, [field]).some((term) => term.field);

/** The words and values of `fields` that a search wants to find, or those that it has `excluded`, in small letters. */
export function wordsOf(search: string, excluded = false, fields: string[] = []): string[] {
  return termsOf(search, fields).filter(({ not }) => not === excluded).map(({ text }) => text);
}

/** Whether one of a field's values has the term, be that excluded or not. `status:` takes alternatives, as its menu does. */
export function fits(values: string[], { field, text }: Term): boolean {
  const texts = field === "status" ? (text.match(/[^,]+/g) ?? [""]) : [text];
  const isExact = text !== "" && EXACT.includes(kindOf(field));
  return values.some((value) => texts.some((each) => (isExact ? value.toLowerCase() === each : value.toLowerCase().includes(each))));
}

export function matcher(search: string, fields: string[] = []): (row: Searchable) => boolean {
  const terms = termsOf(search, fields);
  return (row) => terms.every((term) => fits(term.field ? (row.fields?.[term.field] ?? metaValues(term.field, row.meta)) : [row.text], term) !== term.not);
}
