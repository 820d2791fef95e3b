// Whether data is all that there is. What it lacks is known to be absent only if it is complete.
import type { Live } from "./live";

/** From the least known to the best. */
const ORDER = ["unchecked", "hidden", "lost", "complete"] as const;

/**
 * Why data may lack something that exists:
 * - "unchecked": it has not been read yet;
 * - "hidden": the token may not see all of it;
 * - "lost": a dead server was removed from the catalog, and its services with it.
 */
export type Coverage = (typeof ORDER)[number];

/** The coverage of a conclusion that rests on all of these. */
export function coverageOf(...sources: (Coverage | Pick<Live<unknown>, "at" | "partial">)[]): Coverage {
  const all = sources.map((each) => (typeof each === "string" ? each : each.at.value === 0 ? "unchecked" : each.partial.value ? "hidden" : "complete"));
  return ORDER.find((each) => all.includes(each)) ?? "complete";
}
