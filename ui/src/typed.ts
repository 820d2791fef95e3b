// What was typed into the forms of the current page. It belongs to the address and not to a component, because a page is
// drawn anew when its token is refused or replaced.
import { type Signal, computed, signal } from "@preact/signals";
import { location_ } from "./router";

const fields = new Map<string, Signal<unknown>>();
computed(() => location_.value.path).subscribe(() => fields.clear());

/** Like `useState`. The name must be unique on its page. */
export function useTyped<T>(name: string, initial: T): [T, (value: T) => void] {
  const field = (fields.get(name) ?? signal(initial)) as Signal<T>;
  fields.set(name, field);
  return [field.value, (value) => { field.value = value; }];
}
