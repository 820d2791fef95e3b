// The catalog as pages show it: with the instances of lost servers.
import { useMemo } from "preact/hooks";
import { useCatalogCopy } from "./catalog-copy";
import { type Catalog, catalogOf } from "./health";
import { type LostServer, useLosses } from "./lost-servers";
import { useMembers } from "./members";

export interface LiveCatalog {
  /** undefined until the members have been read too: without them, a catalog that has lost a server looks healthy. */
  catalog: Catalog | undefined;
  lost: LostServer[];
  error: Error | null;
}

export function useCatalog(): LiveCatalog {
  const { copy, error } = useCatalogCopy();
  const members = useMembers();
  const registered = members.at.value > 0 || members.error.value ? copy?.catalog : undefined;
  const lost = useLosses(registered?.nodes, copy?.departed);
  const lostNodes = lost.flatMap(({ node }) => node ?? []);
  const catalog = useMemo(
    () => (registered && lostNodes.length > 0 ? catalogOf([...registered.nodes, ...lostNodes]) : registered),
    [registered, lostNodes.map(({ Node }) => Node).join()],
  );
  return { catalog, lost, error };
}
