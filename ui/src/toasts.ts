// Short messages about what was just done, some with an offer to undo it.
import { signal } from "@preact/signals";
import { type Action, feed, tell, withdraw } from "./feed";
import type { Level } from "./icons";

export interface Toast {
  id: number;
  text: string;
  level: Level;
  action?: Action;
}

export const toasts = signal<Toast[]>([]);
let toastId = 0;
const TOAST_MS = 6000;
const TOAST_ACTION_MS = 30_000;

/** An action is offered as long as this is seen, and then in the list of what happened in this tab. `brief`: it is rarely wanted. */
export function toast(text: string, level: Level = "ok", action?: Action, brief = !action): void {
  const id = ++toastId;
  if (action) tell(text, action);
  toasts.value = [...toasts.value.slice(-3), { id, text, level, action }];
  // A failure stays until it is dismissed: nobody may be looking at this tab.
  if (level !== "bad") setTimeout(() => dismiss(id), brief ? TOAST_MS : TOAST_ACTION_MS);
}

export function dismiss(id: number): void {
  toasts.value = toasts.value.filter((each) => each.id !== id);
}

export function perform(action: Action): unknown {
  toasts.value = toasts.value.filter((each) => each.action !== action);
  withdraw(action);
  return action.run();
}

/** Ends every offer to bring back a value of these keys. */
export function withdrawActions(concerns: (key: string) => boolean): void {
  toasts.value = toasts.value.filter(({ action }) => !action?.keys.some(concerns));
  for (const { action } of feed.peek()) if (action?.keys.some(concerns)) withdraw(action);
}
