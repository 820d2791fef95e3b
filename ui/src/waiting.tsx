// What a page shows in place of its data: that there is none, that it loads, or why it cannot be shown.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import { HttpError, ServersSilentError, errorText, unreachableSince } from "./api";
import { isOutdated, leaderlessSince, noLeader } from "./cluster";
import { type Scope, seesAll, shortCount } from "./coverage";
import { access } from "./permissions";
import { loginOpen, token } from "./settings";
import { Button, Link, Notice } from "./ui";

/** In place of a page or list, where the text says nothing about what the cluster has. `None` says that it lacks something. */
export function Placeholder({ title, children }: { title: string; children?: ComponentChildren }): JSX.Element {
  return (
    <div class="empty">
      <p class="empty-title">{title}</p>
      {children}
    </div>
  );
}

export interface Claim {
  /** What a token must see to know that it is true. */
  of: Scope;
  /** A dead server was removed from the catalog, and may have taken such things with it. */
  lost?: boolean;
  /** The data has not been read yet. */
  unread?: boolean;
}

function coverageOf({ of, lost, unread }: Claim): "unchecked" | "hidden" | "lost" | "complete" {
  const sees = seesAll(of);
  return unread || sees === undefined ? "unchecked" : !sees ? "hidden" : lost ? "lost" : "complete";
}

interface NoneProps extends Claim {
  /** What is true if the data is complete, as "No service is registered". */
  title: string;
  /** What the list would hold, as "services". */
  what: string;
  /** Shown only with `title`. */
  children?: ComponentChildren;
}

/** In place of an empty list. It claims that there is nothing only if the data is complete, and says if that may have changed. */
export function None({ title, what, children, ...claim }: NoneProps): JSX.Element {
  const coverage = coverageOf(claim);
  if (coverage === "unchecked") return <Loading what={what} />;
  return (
    <Placeholder title={{ complete: title, hidden: `There are no ${what} that you may see`, lost: `No ${what} are listed, but some may be lost with a server` }[coverage]}>
      {isOutdated.value && <p>This is the last known state. It may have changed since.</p>}
      {coverage === "complete" && children}
    </Placeholder>
  );
}

/** In place of one thing that the data lacks. */
export function Missing({ what, ...claim }: Claim & { what: string }): JSX.Element {
  const coverage = coverageOf(claim);
  if (coverage === "unchecked") return <Loading what={`this ${what}`} />;
  const doubt = { complete: "", hidden: ", or you may not see it", lost: ", or it was lost with a server" }[coverage];
  return <Notice level="warn" title={`There is no such ${what} (any more)${doubt}.`} />;
}

/** In place of one value that the data lacks, as in a cell. `text`: what is true if the data is complete. */
export function Absent({ text, ...claim }: Claim & { text: string }): JSX.Element {
  return <span class="hint">{{ complete: text, hidden: "none that you may see", lost: "lost with a server", unchecked: "not checked yet" }[coverageOf(claim)]}</span>;
}

/** Behind a heading. */
export function Count({ of, count }: { of: Scope; count: number }): JSX.Element {
  return <span class="count">{shortCount(of, count)}</span>;
}

const LATE_MS = 300;

/** Whether the component has been there for so long that a wait needs a word. */
export function useLate(): boolean {
  const [late, setLate] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setLate(true), LATE_MS);
    return () => clearTimeout(timer);
  }, []);
  return late;
}

export function Loading({ what }: { what: string }): JSX.Element {
  return <p class="loading" role="status">Loading {what} …</p>;
}

/** What a page shows while it has no data: that it loads, or why it cannot. */
export function Waiting({ what, error }: { what: string; error: Error | null }): JSX.Element {
  // A banner says what is wrong.
  const until = unreachableSince.value !== null ? "it answers" : leaderlessSince.value === 0 || (noLeader.value && error instanceof ServersSilentError) ? "there is a leader" : "";
  if (until) return <p class="loading" role="status">This agent shows {what} once {until}.</p>;
  if (error === null) return <Loading what={what} />;
  if (error instanceof HttpError && error.status === 403) return <Refused what={what} text={error.message} />;
  return (
    <Notice level="bad" title={`Cannot show ${what}`}>
      <p>{errorText(error)}</p>
    </Notice>
  );
}

/** The address stays, so that the page appears once a token allows it. */
export function Refused({ what, text }: { what: string; text: string }): JSX.Element {
  return (
    <Notice level="warn" title={`You may not see ${what}`}>
      <p>{text.replace(/\.$/, "")}.</p>
      {access.value !== "off" && <p class="actions"><LoginButton /><Link class="button plain" to="">Go to what you may see</Link></p>}
    </Notice>
  );
}

export function LoginButton(): JSX.Element {
  return <Button icon="user" onClick={() => { loginOpen.value = true; }}>Log in with {token.value ? "another" : "a"} token</Button>;
}
