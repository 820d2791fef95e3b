// What the servers say is missing from a history.
import type { JSX } from "preact";
import type { Past } from "../history";
import { Notice } from "../ui";

export function Gaps({ past, title = "The history is not complete here" }: { past: Past | undefined; title?: string }): JSX.Element | null {
  if (!past?.warnings.length) return null;
  return <Notice level="warn" title={title}>{past.warnings.map((warning) => <p key={warning}>{warning}</p>)}</Notice>;
}
