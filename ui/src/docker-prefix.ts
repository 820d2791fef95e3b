// The folders in which Docker engines keep their keys: as set in the settings, or else as found (docker-location.ts).
import { computed, signal } from "@preact/signals";
import { dockerPrefix } from "./settings";

export const USUAL = "docker/";
/** Below that folder. */
export const NETWORK_KEYS = "network/v1.0/";
export const ENGINE_KEYS = "nodes/";

export interface DockerLocation {
  /** Of the networks. It ends with docker/. */
  prefix: string;
  /** The folder in which the engines register. */
  engines: string;
  /** Whether some were registered there when it was found. */
  hasEngines: boolean;
}

export const foundLocation = signal<DockerLocation | null>(null);
/** "" if the settings name none. */
export const chosenPrefix = computed(() => {
  const chosen = dockerPrefix.value.replace(/^\/+|\/+$/g, "");
  return chosen && `${chosen}/`;
});
export const prefixInUse = computed(() => chosenPrefix.value || (foundLocation.value?.prefix ?? USUAL));
export const enginesFolder = computed(() => (foundLocation.value?.prefix === prefixInUse.value ? foundLocation.value.engines : prefixInUse.value + ENGINE_KEYS));
