// Why something failed, in the user's words instead of the server's.
import { HttpError, UnreachableError, errorText } from "./api";

/** For the check of an action: what the user confirmed is not so any more. */
export const outdated = (what: string): Error => new Error(`Nothing was done: ${what} while this was open.`);

/** A server's message, and what stands for the whole of it. */
const WORDINGS: [RegExp, string][] = [
  [/No cluster leader/, "The servers have no leader. Try again when they have elected one."],
  [/(?<!does not exist: )ACL not found/, "The agent does not know the token that this page uses. Log in again."],
  [/Description exceeds maximum length (\d+)/, "The description is too long: it may have $1 bytes."],
  [/with name (".*") already exists/i, "The name $1 is taken. Choose another."],
  [/it would allow more than it says\. (.*)/s, "The policy was not saved, because it would allow more than it says. $1"],
  [/no Name is set/, "Enter a name."],
  [/invalid Name\. (.*)/, "This name is not possible. $1."],
  [/Deletion of the request's authorization token/, "This page uses that token. Log in with another one to delete it."],
  [/not a recognized HTTP API endpoint/, "The servers run Consul or an older release, and cannot do this."],
  [/UUID must be 36 characters/, "This is no complete ID: an ID has 36 characters."],
];

export function failureText(error: unknown): string {
  const text = errorText(error);
  if (error instanceof UnreachableError) return `This page ${text}.`;
  for (const [pattern, wording] of error instanceof HttpError ? WORDINGS : []) {
    const found = text.match(pattern);
    if (found) return found[0].replace(pattern, wording);
  }
  return text;
}

export const isDenial = (reason: string): boolean => /permission denied/i.test(reason);

/** Whether a write that failed in this way may have happened: its answer was lost, in a proxy too, or the leader was. */
export const isUncertain = (error: unknown): boolean =>
  error instanceof UnreachableError || (error instanceof HttpError && ([502, 504].includes(error.status) || /leadership lost/i.test(error.message)));

export function writeFailureText(error: unknown): string {
  return isUncertain(error)
    ? `No confirmation came (${errorText(error)}). The change may have been made all the same: check that before you try again.`
    : failureText(error);
}
