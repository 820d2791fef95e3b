// Which instances the menus and the search text of a list select. A service is listed by its instances.
import { passes, searchText } from "./facets";
import { META, type Term, fits, metaValues, termsOf } from "./filter";
import { type CatalogInstance, type State, isFailing, sourceOf, wordsFor } from "./health";
import { location_ } from "./router";

/** A proxy also goes by the name of its service. */
export const namesOf = ({ service: { Service, Proxy } }: CatalogInstance): string[] => (Proxy?.DestinationServiceName ? [Service, Proxy.DestinationServiceName] : [Service]);

/**
 * Returns the test for a row of a list, which stands for one instance or for several.
 *
 * One instance must fit all terms, and none that does may have an excluded one. "passing" means that nothing fails among
 * the instances that the other terms select. `propertiesOf` gives the texts in which plain words are looked for.
 */
export function instanceFilter(propertiesOf: (instance: CatalogInstance) => Record<string, string[]>): (instances: CatalogInstance[]) => boolean {
  const terms = termsOf(location_.value.query.get("filter") ?? "", ["name", "tag", "node", "status", META]);
  const wanted = terms.filter(({ not }) => !not);
  const valuesOf = (instance: CatalogInstance, states: State[], { field }: Term): string[] => {
    const { node, service } = instance;
    switch (field) {
      case "": return [searchText(propertiesOf(instance))];
      case "name": return namesOf(instance);
      case "tag": return service.Tags ?? [];
      case "node": return [node.Node];
      case "status": return wordsFor(states);
      default: return [...metaValues(field, node.Meta), ...metaValues(field, service.Meta)];
    }
  };
  return (instances) => {
    const selected = instances.filter((each) => passes("source", sourceOf(each.service)) && wanted.every((term) => term.field === "status" || fits(valuesOf(each, [], term), term)));
    const fails = selected.some(({ state }) => isFailing(state));
    const statesOf = ({ states }: CatalogInstance) => (fails ? states.filter((state) => state !== "passing") : states);
    const has = (each: CatalogInstance, term: Term) => fits(valuesOf(each, statesOf(each), term), term);
    const fitting = selected.filter((each) => passes("status", ...statesOf(each)) && wanted.every((term) => term.field !== "status" || has(each, term)));
    return fitting.length > 0 && !terms.some((term) => term.not && fitting.some((each) => has(each, term)));
  };
}
