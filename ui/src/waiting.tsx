// What a page shows in place of its data: that there is none, that it loads, or why it cannot be shown.
import type { ComponentChildren, JSX } from "preact";
import { HttpError, ServersSilentError, errorText, unreachableSince } from "./api";
import { isOutdated, leaderlessSince, noLeader } from "./cluster";
import { access } from "./permissions";
import { loginOpen, token } from "./settings";
import { Button, Link, Notice } from "./ui";

export function Empty({ title, children }: { title: string; children?: ComponentChildren }): JSX.Element {
  return (
    <div class="empty">
      <p class="empty-title">{title}</p>
      {children}
    </div>
  );
}

interface NoneProps {
  /** What is true if the answer is complete, as "No service is registered". */
  title: string;
  /** What the list would hold, as "services". */
  what: string;
  /** The answer was `partial`. */
  hidden: boolean;
  /** Shown only with `title`. */
  children?: ComponentChildren;
}

/** In place of an empty list. It claims that there is nothing only if the token sees all, and says if that may have changed. */
export function None({ title, what, hidden, children }: NoneProps): JSX.Element {
  return (
    <Empty title={hidden ? `There are no ${what} that you may see` : title}>
      {isOutdated.value && <p>This is the last known state. It may have changed since.</p>}
      {!hidden && children}
    </Empty>
  );
}

/** In place of one thing that the answer lacks. `hidden`: the answer was `partial`. */
export function Missing({ what, hidden }: { what: string; hidden: boolean }): JSX.Element {
  return <Notice level="warn" title={`There is no such ${what} (any more)${hidden ? ", or you may not see it" : ""}.`} />;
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
