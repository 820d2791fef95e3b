// The session that holds a key, and how to end it.
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { call } from "../api";
import { keysBelow, seesAll, thatYouMaySee } from "../coverage";
import { outdated } from "../failures";
import { formatDuration, formatNanos, joinWords, plural } from "../format";
import { folderPath, keyPath, paths } from "../paths";
import { type Session, atLeast, readSession, sessionName, timeLeft, useSessions } from "../sessions";
import { Confirm, type Subject, useSubject } from "../dialog";
import { toast } from "../toasts";
import { Button, Facts, Link, Notice, PathText, Status } from "../ui";

export function SessionBox({ dc, id, heldKey }: { dc: string; id: string; heldKey: string }): JSX.Element {
  const sessions = useSessions();
  const session = sessions.data.value?.find(({ ID }) => ID === id);
  const [ending, askToEnd] = useSubject<Session>();
  return (
    <>
      {session ? <Holder dc={dc} session={session} heldKey={heldKey} readAt={sessions.at.value} onEnd={() => askToEnd(session)} /> : <Notice level="none" title={`Locked by session ${id}`} />}
      {ending && <EndSession subject={ending} onDone={sessions.refresh} />}
    </>
  );
}

function Holder({ dc, session, heldKey, readAt, onEnd }: { dc: string; session: Session; heldKey: string; readAt: number; onEnd: () => void }): JSX.Element {
  const id = session.ID;
  const left = timeLeft(session, readAt);
  const held = session.HeldKeys ?? [];
  return (
    <section class="panel lock-box" aria-label="Lock">
      <div class="panel-head">
        <h2>Locked</h2>
        <Button kind="danger" writes={["session:write", session.Node]} onClick={onEnd}>Invalidate session</Button>
      </div>
      <Facts
        facts={[
          ["Session", <Link to={`${paths.sessions(dc)}?filter=${id}`}>{session.Name || id}</Link>],
          ["Node", <Link to={paths.node(dc, session.Node, "lock-sessions")}>{session.Node}</Link>],
          ["Time left", left.late ? <Status level="warn">{left.text}, not renewed in time</Status> : left.text],
          ["TTL", formatDuration(session.TTL) || "none"],
          ["When it ends", behaviorText(session)],
          ["Lock delay", formatNanos(session.LockDelay)],
          ...(held.some((key) => key !== heldKey) ? [["Also holds", <HeldKeys dc={dc} held={held} except={heldKey} shown={10} />] as [string, JSX.Element]] : []),
        ]}
      />
    </section>
  );
}

export function HeldKeys({ dc, held, except, shown }: { dc: string; held: string[]; except?: string; shown: number }): JSX.Element {
  const keys = held.filter((key) => key !== except);
  return (
    <ul class="plain-list">
      {keys.slice(0, shown).map((key) => <li key={key}><Link class="break" to={key.endsWith("/") ? folderPath(dc, key) : keyPath(dc, key)}><PathText path={key} /></Link></li>)}
      {keys.length > shown && <li class="hint">and {atLeast(held)}{keys.length - shown} more</li>}
    </ul>
  );
}

function behaviorText(session: Session): string {
  return session.Behavior === "delete" ? "its keys are deleted" : "its keys are released";
}

/** As in "acquired a/b and released 2 keys"; "" if the session holds the same keys. */
function changeOfKeys({ HeldKeys: before = [] }: Session, { HeldKeys: after = [] }: Session): string {
  const part = (verb: string, keys: string[]) => (keys.length === 0 ? [] : `${verb} ${keys.length === 1 ? keys[0] : plural(keys.length, "key")}`);
  return [part("acquired", after.filter((key) => !before.includes(key))), part("released", before.filter((key) => !after.includes(key)))].flat().join(" and ");
}

export function EndSession({ subject, onDone }: { subject: Subject<Session>; onDone: () => void }): JSX.Element {
  const session = subject.shown;
  const held = session.HeldKeys;
  /** Offered after a refusal: a session that takes one lock after another would never pass the check. */
  const [regardless, setRegardless] = useState<boolean>();
  const name = sessionName(session);
  const fate = session.Behavior === "delete" ? "deleted" : "released";
  const check = async () => {
    const now = await readSession(session.ID);
    if (!now) throw outdated("the session ended");
    const change = changeOfKeys(session, now);
    if (!change || regardless) return;
    // New keys come first, since only a few are named.
    subject.show({ ...now, HeldKeys: now.HeldKeys && [...new Set([...now.HeldKeys.filter((key) => !held?.includes(key)), ...now.HeldKeys])] });
    setRegardless(false);
    throw outdated(`the session ${change}`);
  };
  const invalidate = async () => {
    await call("PUT", `session/destroy/${encodeURIComponent(session.ID)}`);
    toast(`Session ${name} is invalidated`);
    onDone();
  };
  return (
    <Confirm subject={subject} title={`Invalidate session ${name}`} confirm="Invalidate" danger writes={["session:write", session.Node]} check={check} onConfirm={invalidate}>
      <p>
        {held === undefined ? `The keys that it holds will be ${fate}.`
          : held.length === 0 ? `It holds no key${thatYouMaySee(keysBelow(""))}.`
            : <><strong>{atLeast(held) && "At least "}{plural(held.length, "key")} will be {fate}: </strong><span class="break">{joinWords(held.length > 8 ? [...held.slice(0, 8), "more"] : held)}</span>.</>}
        {held && !seesAll(keysBelow("")) && ` Keys that are hidden from you will be ${fate} too.`}
      </p>
      <p class="hint">Whoever created it is told by its next renewal, and may create another.</p>
      {regardless !== undefined && (
        <label class="check"><input type="checkbox" checked={regardless} onChange={(event) => setRegardless(event.currentTarget.checked)} />Also if its keys change again</label>
      )}
    </Confirm>
  );
}
