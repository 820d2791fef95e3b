// The folder in which Docker engines keep their keys: as set in the settings, or else as found (docker-location.ts).
import { computed, signal } from "@preact/signals";
import { dockerPrefix } from "./settings";

export const USUAL = "docker/";
/** Below that folder. */
export const NETWORK_KEYS = "network/v1.0/";
export const ENGINE_KEYS = "nodes/";

export const foundPrefix = signal(USUAL);
export const prefixInUse = computed(() => {
  const chosen = dockerPrefix.value.replace(/^\/+|\/+$/g, "");
  return chosen ? `${chosen}/` : foundPrefix.value;
});
