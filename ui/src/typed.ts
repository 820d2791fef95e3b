// What was typed into the forms of the current page. It belongs to the address and not to a component, because a page is
// drawn anew when its token is refused, and loaded anew when that is replaced.
import { signal } from "@preact/signals";
import { visit } from "./router";
import { handover, token } from "./settings";

/** By the field's name. `structuredClone` must be able to copy the values. */
export const typedFields = new Map<string, unknown>();
visit.subscribe(() => typedFields.clear());
handover?.typed?.forEach((value, name) => typedFields.set(name, value));
const edits = signal(0);

/** Whether the page holds text from an ended login. Without a token, the form that would show it may be hidden. */
export const awaitsLogin = (): boolean => !token.peek() && !!handover?.typed?.size && typedFields.size > 0;

window.addEventListener("beforeunload", (event) => awaitsLogin() && event.preventDefault());

/** Like `useState`. The name must be unique on its page. */
export function useTyped<T>(name: string, initial: T): [T, (value: T) => void] {
  void edits.value;
  if (!typedFields.has(name)) typedFields.set(name, initial);
  const page = visit.peek();
  const set = (value: T) => {
    if (visit.peek() !== page) return; // a late answer must not fill the form of another page
    typedFields.set(name, value);
    edits.value++;
  };
  return [typedFields.get(name) as T, set];
}
