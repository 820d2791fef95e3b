// Shows the toasts.
import type { JSX } from "preact";
import { ActionButton } from "./action";
import { Icon } from "./icons";
import { dismiss, perform, toasts } from "./toasts";

export function Toasts(): JSX.Element {
  return (
    <div class="toasts" role="status" aria-live="polite">
      {toasts.value.map(({ id, text, level, action }) => (
        <div key={id} class={`toast ${level}`}>
          <Icon name={level} />
          <span>{text}</span>
          {action && <ActionButton kind="small" check="by-the-write" run={() => perform(action)}>{action.label}</ActionButton>}
          <button type="button" class="button small icon-only" onClick={() => dismiss(id)}>
            <Icon name="bad" />
            <span class="sr-only">Dismiss</span>
          </button>
        </div>
      ))}
    </div>
  );
}
