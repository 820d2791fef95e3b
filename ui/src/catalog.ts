// The catalog as pages show it: with the instances of lost servers, and with the reason why it may lack others.
import { useMemo } from "preact/hooks";
import { useCatalogCopy } from "./catalog-copy";
import { type Coverage, coverageOf } from "./coverage";
import { type Catalog, catalogOf } from "./health";
import { type LostServer, useLosses } from "./lost-servers";
import { useMembers } from "./members";

export interface LiveCatalog {
  /** undefined until the members have been read too: without them, a catalog that has lost a server looks healthy. */
  catalog: Catalog | undefined;
  coverage: Coverage;
  lost: LostServer[];
  error: Error | null;
}

export function useCatalog(): LiveCatalog {
  const { copy, error } = useCatalogCopy();
  const members = useMembers();
  const registered = members.at.value > 0 || members.error.value ? copy?.catalog : undefined;
  const losses = useLosses(registered?.nodes, copy?.departed);
  const lostNodes = losses.servers.flatMap(({ node }) => node ?? []);
  const catalog = useMemo(
    () => (registered && lostNodes.length > 0 ? catalogOf([...registered.nodes, ...lostNodes], registered.partial) : registered),
    [registered, lostNodes.map(({ Node }) => Node).join()],
  );
  return { catalog, coverage: coverageOf(losses.coverage, !catalog ? "unchecked" : catalog.partial ? "hidden" : "complete"), lost: losses.servers, error };
}
