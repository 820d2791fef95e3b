// The search text of lists: words that must all occur, "two words" as one, -word to exclude, field:value or field:"a value".

export interface Searchable {
  /** All text of a row. */
  text: string;
  /** By name in lower case. */
  fields?: Record<string, string[]>;
}

interface Term {
  not: boolean;
  field: string;
  text: string;
}

/** Among the fields of a list, it stands for all fields meta.KEY. */
export const META = "meta.";
const TERM = /(-?)(?:"([^"]*)"|([^\s:"]+):(?:"((?:\\.|[^"\\])*)"|(\S*))|\S+)/g;

/** Tags and metadata are labels, of which "prod" and "non-prod" are different ones. Other fields match in part. */
const isExact = (field: string) => field === "tag" || field.startsWith(META);

function terms(search: string, fields: string[]): Term[] {
  return [...search.toLowerCase().matchAll(TERM)].flatMap(([whole, minus, phrase, field = "", quoted, bare]) => {
    const not = minus === "-";
    if (fields.includes(field.startsWith(META) ? META : field)) return { not, field, text: quoted?.replace(/\\(.)/g, "$1") ?? bare };
    const text = phrase ?? whole.slice(minus.length);
    return text ? { not, field: "", text } : [];
  });
}

/** The search text that finds this value in a field. */
export function termFor(field: string, value: string): string {
  return `${field}:${/[\s"]/.test(value) ? `"${value.replace(/["\\]/g, "\\$&")}"` : value}`;
}

/** The fields of a row for its metadata. */
export function metaFields(meta: Record<string, string>): Record<string, string[]> {
  const fields: Record<string, string[]> = {};
  for (const [key, value] of Object.entries(meta)) (fields[META + key.toLowerCase()] ??= []).push(value);
  return fields;
}

/** Whether a search has a term for this field. */
export const usesField = (search: string, field: string): boolean => terms(search, [field]).some((term) => term.field);

/** The words and values of `fields` that a search wants to find, or those that it has `excluded`, in small letters. */
export function wordsOf(search: string, excluded = false, fields: string[] = []): string[] {
  return terms(search, fields).filter(({ not }) => not === excluded).map(({ text }) => text);
}

export function matcher(search: string, fields: string[] = []): (row: Searchable) => boolean {
  const wanted = terms(search, fields);
  return (row) =>
    wanted.every(({ not, field, text }) => {
      const values = field ? (row.fields?.[field] ?? []) : [row.text];
      return values.some((value) => (text && isExact(field) ? value.toLowerCase() === text : value.toLowerCase().includes(text))) !== not;
    });
}
