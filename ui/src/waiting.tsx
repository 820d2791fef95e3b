// What a page shows in place of its data: that there is none, that it loads, or why it cannot be shown.
import type { ComponentChildren, JSX } from "preact";
import { HttpError, errorText, unreachableSince } from "./api";
import { leaderlessSince } from "./cluster";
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

export function Loading({ what }: { what: string }): JSX.Element {
  return <p class="loading" role="status">Loading {what} …</p>;
}

/** What a page shows while it has no data: that it loads, or why it cannot. */
export function Waiting({ what, error }: { what: string; error: Error | null }): JSX.Element {
  // A banner says what is wrong.
  const until = unreachableSince.value !== null ? "it answers" : leaderlessSince.value === 0 ? "there is a leader" : "";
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
function Refused({ what, text }: { what: string; text: string }): JSX.Element {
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
