// Sessions and locks: who holds what, for how long, and how to end it.
import type { JSX } from "preact";
import { useChanged } from "../changed";
import { SESSIONS, counted, keysBelow, thatYouMaySee } from "../coverage";
import { useSubject } from "../dialog";
import { ListTools, NothingFound, searchText } from "../facets";
import { matcher } from "../filter";
import { formatDuration, formatNanos } from "../format";
import { paths } from "../paths";
import { location_ } from "../router";
import { type Session, sessionName, tells, timeLeft, useSessions } from "../sessions";
import { type Column, DataTable, compareText } from "../table";
import { Button, CopyButton, Link, PageHead, Status } from "../ui";
import { None, Waiting } from "../waiting";
import { EndSession, HeldKeys } from "./session-box";

export function SessionsPage({ dc }: { dc: string }): JSX.Element {
  const live = useSessions();
  const filter = location_.value.query.get("filter") ?? "";
  const sessions = live.data.value ?? [];
  const changed = useChanged(live.at.value ? sessions : undefined, ({ ID }) => ID, ({ HeldKeys }) => (HeldKeys ?? []).join(" ") || "-");
  const match = matcher(filter, ["node", "key", "name"]);
  const shown = sessions.filter((session) =>
    match({ text: searchText({ Name: [session.Name], ID: [session.ID], Node: [session.Node], Keys: session.HeldKeys ?? [], Behavior: [session.Behavior, session.TTL] }), fields: { node: [session.Node], key: session.HeldKeys ?? [], name: [session.Name] } }),
  );
  return (
    <>
      <PageHead title="Sessions and locks" count={live.at.value ? counted(SESSIONS, sessions.length, "session") : undefined} />
      <ListTools label="Filter sessions" shown={shown.length} total={sessions.length} properties={["Name", "ID", "Node", "Keys", "Behavior"]} />
      {live.at.value === 0 ? <Waiting what="the sessions" error={live.error.value} /> : sessions.length === 0 ? (
        <None title="There are no sessions" what="sessions" of={SESSIONS}><p>Programs make a session to hold locks: a Docker engine makes one for its registration, <code>pyconsul lock</code> one for the time that its command runs.</p></None>
      ) : shown.length === 0 ? <NothingFound what="sessions" of={SESSIONS} /> : (
        <>
          <SessionTable dc={dc} sessions={shown} readAt={live.at.value} refresh={live.refresh} changed={changed} />
          <p class="hint">A session ends when nobody renewed it for twice its TTL.</p>
        </>
      )}
      {!tells.value && <p class="hint">This agent does not tell the time that sessions have left, nor the keys that they hold.</p>}
    </>
  );
}

export function SessionTable({ dc, sessions, readAt, refresh, changed }: { dc: string; sessions: Session[]; readAt: number; refresh: () => void; changed?: ReadonlySet<string> }): JSX.Element {
  const [ending, askToEnd] = useSubject<Session>();
  const columns: Column<Session>[] = [
    {
      id: "Name", title: "Session", main: true, width: "minmax(0, 2fr)", sort: (a, b) => compareText(sessionName(a), sessionName(b)),
      render: (session) => (
        <span class="stack">
          {session.Name && <strong class="ellipsis">{session.Name}</strong>}
          <span class="id-line"><code class="ellipsis" title={session.ID}>{session.ID}</code> <CopyButton text={session.ID} what={`the id of session ${session.ID}`} /></span>
        </span>
      ),
    },
    { id: "Node", title: "Node", sort: (a, b) => compareText(a.Node, b.Node), render: ({ Node }) => <Link data-row to={paths.node(dc, Node, "lock-sessions")}>{Node}</Link> },
    {
      id: "held", title: "Holds", width: "minmax(0, 3.2fr)", address: true, // Docker's engines have theirs in the key
      render: ({ HeldKeys: held }) => held === undefined ? <span class="hint">unknown</span> : held.length === 0 ? <span class="hint">nothing{thatYouMaySee(keysBelow(""))}</span> : <HeldKeys dc={dc} held={held} shown={4} />,
    },
    {
      id: "left", title: "Time left", width: "8.5rem", sort: (a, b) => (a.ExpiresInMs ?? 1e12) - (b.ExpiresInMs ?? 1e12),
      render: (session) => {
        const { text, late } = timeLeft(session, readAt);
        return late ? <Status level="warn">{text}</Status> : text;
      },
    },
    { id: "ttl", title: "TTL", width: "4.5rem", wideOnly: true, render: ({ TTL }) => formatDuration(TTL) || "none" },
    { id: "behavior", title: "At its end", width: "7.5rem", render: ({ Behavior }) => (Behavior === "delete" ? "keys deleted" : "keys released") },
    { id: "delay", title: "Lock delay", width: "6rem", numeric: true, wideOnly: true, render: ({ LockDelay }) => formatNanos(LockDelay) },
    { id: "actions", title: "", width: "7rem", render: (session) => <Button kind="small" writes={["session:write", session.Node]} onClick={() => askToEnd(session)}>Invalidate<span class="sr-only"> {sessionName(session)}</span></Button> },
  ];
  return (
    <>
      <DataTable label="Sessions" columns={columns} rows={sessions} rowKey={({ ID }) => ID} defaultSort="Node:asc" changed={changed} />
      {ending && <EndSession subject={ending} onDone={refresh} />}
    </>
  );
}
