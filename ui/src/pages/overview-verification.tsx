// The servers' last comparison of their replicated state, as the overview shows it.
import type { JSX } from "preact";
import { ActionButton } from "../action";
import { call } from "../api";
import { now } from "../cluster";
import { formatSpan, joinWords } from "../format";
import { type Live, useLive } from "../live";
import { toast } from "../toasts";
import { Status } from "../ui";

interface ServerVerdict {
  ID: string;
  Node: string;
  Status: "agrees" | "differs" | "unverified";
  Tables: string[];
  Detail: string;
  Copies: string[];
}

interface Verification {
  Status: ServerVerdict["Status"] | "none";
  /** null before the first verification. */
  Time: string | null;
  Servers: ServerVerdict[];
}

const PATH = "operator/raft/verify";
const POLL_MS = 3000;
const LEVELS = { agrees: "ok", differs: "bad", unverified: "warn" } as const;

/** Without data if the token may not read it, or the servers are Consul's or older than 0.4.0. */
export const useVerification = (): Live<Verification> => useLive(PATH, { every: POLL_MS, permission: ["operator:read"] });

/** A sentence for each server that differs; "" if none does. */
export function differences(result: Verification | undefined): string {
  return (result?.Servers ?? [])
    .filter(({ Status: status }) => status === "differs")
    .map(({ Node, Tables, Detail }) => `${Node} differs${Tables.length > 0 ? ` in the table${Tables.length > 1 ? "s" : ""} ${joinWords(Tables.map((name) => `"${name}"`))}` : ""}: ${Detail}.`)
    .join(" ");
}

/** When the servers were last compared, and the button that compares them now. */
export function LastVerification({ live }: { live: Live<Verification> }): JSX.Element | null {
  const result = live.data.value;
  if (!result) return null;
  const verify = async () => {
    await call("POST", PATH);
    toast("The verification has ended", "none"); // a result here would outlast a quick repair
    live.refresh();
  };
  return (
    <p id="verification" class="below-cards">
      {result.Time ? `The servers compared their state ${formatSpan(now.value - Date.parse(result.Time))} ago.` : "The servers have not compared their state yet."}{" "}
      <ActionButton kind="small" writes={["operator:write"]} check="nothing-shown" run={verify}>Verify now</ActionButton>
    </p>
  );
}

/** The rows of a server's card. */
export function VerdictFacts({ result, id }: { result: Verification | undefined; id: string }): JSX.Element | null {
  const found = result?.Servers.find(({ ID }) => ID === id);
  if (!found) return null;
  return (
    <>
      <dt>State</dt>
      <dd><Status level={LEVELS[found.Status]}>{found.Status}{found.Tables.length > 0 && `: ${found.Tables.join(", ")}`}</Status><div>{found.Detail}</div></dd>
      {found.Copies.length > 0 && <><dt>Former state</dt><dd>{found.Copies.join(", ")} (saved for a repair; holds secrets)</dd></>}
    </>
  );
}
