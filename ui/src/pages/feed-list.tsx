// What changed while this tab was open, with what can be undone.
import type { JSX } from "preact";
import { ActionButton } from "../action";
import { feed } from "../feed";
import { formatTime } from "../format";
import { perform } from "../toasts";

export function FeedList({ max = Infinity }: { max?: number }): JSX.Element {
  if (feed.value.length === 0)
    return <p class="hint">Changes of leader, members, engines and networks are listed here while a page that shows them is open, and what you can undo.</p>;
  return (
    <ul class="feed">
      {feed.value.slice(0, max).map(({ id, at, text, action }) => (
        <li key={id}>
          <time>{formatTime(at)}</time> {text} {action && <ActionButton kind="small" check="by-the-write" run={() => perform(action)}>{action.label}</ActionButton>}
        </li>
      ))}
    </ul>
  );
}
