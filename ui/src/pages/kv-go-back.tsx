// Asks before a folder goes back to before one of its writes: what will change, what cannot, and what others have changed since.
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useMemo, useState } from "preact/hooks";
import { NextPage } from "../action";
import { HttpError } from "../api";
import { Confirm, type Subject } from "../dialog";
import { writeFailureText } from "../failures";
import { plural } from "../format";
import { type Change, whenByWhom } from "../history";
import { startJob, undoing } from "../jobs";
import { addressablePart, commonFolder } from "../kv";
import { may } from "../permissions";
import { toast } from "../toasts";
import { Link, Notice } from "../ui";
import { type Left, type UndoPreview, changeFrom, previewUndo, stepOf, undoWhole } from "../undo";
import { Waiting } from "../waiting";
import { type FolderWrite, firstOf } from "../writes";
import { KeyChanges, KeyNames } from "./kv-diff";
import { Unkept } from "./kv-unkept";

const leftText = ({ length }: Left[]) => plural(length, "key or folder", "keys or folders");

interface Props {
  prefix: string;
  subject: Subject<FolderWrite>;
  /** Of the history of a folder, or of one of its writes. */
  pathOf: (folder: string, index?: number) => string;
  /** Why the write may not be the whole piece of work. */
  children: ComponentChildren;
}

export function GoBackDialog({ prefix, subject, pathOf, children }: Props): JSX.Element {
  const write = subject.shown;
  const [preview, setPreview] = useState<UndoPreview>();
  const [error, setError] = useState<Error | null>(null);
  const [read, setRead] = useState(0);
  const [round, setRound] = useState(0);
  /** Of the keys that other writes have changed since. Neither answer is safe for everybody, so there is no default. */
  const [keeps, setKeeps] = useState<boolean>();
  useEffect(() => {
    const stopper = new AbortController();
    previewUndo(prefix, write, stopper.signal, setRead).then(setPreview, (problem) => stopper.signal.aborted || setError(problem));
    return () => stopper.abort();
  }, [round]);

  const own = useMemo(() => new Set(write.changes.map(({ Key }) => Key)), [write]);
  const isLater = (key: string) => !!preview?.later.has(key);
  const contested = preview?.reversals.filter(({ key }) => isLater(key)) ?? [];
  const reversals = preview?.reversals.filter(({ key }) => !keeps || !isLater(key)) ?? [];
  const left = preview?.left.filter(({ Key }) => !keeps || own.has(Key) || !isLater(Key)) ?? [];
  // The servers take back a whole folder or nothing, and only for a token that may write all of it. Beside a busy writer they
  // would refuse again and again, so a second try goes key by key.
  const isWhole = !keeps && round === 0 && addressablePart(prefix) === prefix && may("key:write-prefix", prefix) === true;
  const tellLeft = (found: Left[]) => found.length > 0 && toast(`Not taken back: ${leftText(found)}, such as ${found[0].Key}: ${found[0].Why}`, "bad");

  const next = new NextPage(pathOf(prefix));
  const goBack = async () => {
    if (!isWhole) {
      tellLeft(left);
      await startJob({ verb: "Take back", past: "Took back", steps: reversals.map(stepOf) });
      return next;
    }
    try {
      const done = await undoWhole(prefix, write, preview as UndoPreview);
      toast(`Took back ${plural(done.count, "key")}`, done.left.length > 0 ? "warn" : "ok", undoing(reversals.map(({ now, then }) => changeFrom(now, then))));
      tellLeft(done.left);
      return next;
    } catch (problem) {
      // A part may have been written. The next preview has the rest.
      setPreview(undefined);
      setKeeps(undefined);
      setRound(round + 1);
      const isOvertaken = problem instanceof HttpError && problem.status === 409;
      throw new Error(`${isOvertaken ? `Somebody has written meanwhile: ${problem.message}.` : writeFailureText(problem)} The new preview shows what is left to do.`);
    }
  };

  const laterLine = (key: string) => `${key}: ${whenByWhom(preview?.later.get(key) as Change, "2-digit")}${own.has(key) ? " (also in this write)" : ""}`;
  return (
    <Confirm
      subject={subject} wide title={`Go back to before the write of ${whenByWhom(firstOf(write), "2-digit")}`}
      confirm={preview ? `Take back ${plural(reversals.length, "key")}` : "Take back"} danger writes check="by-the-write" onConfirm={goBack}
      disabled={reversals.length === 0 || (contested.length > 0 && keeps === undefined)}
    >
      {!preview ? <><Waiting what="the preview" error={error} />{read > 0 && <p>{plural(read, "change")} read so far</p>}</> : (
        <>
          {preview.outside !== undefined && (
            <Notice level="bad" title={`This write also changed keys outside of ${prefix}, such as ${preview.outside}`}>
              They stay as they are. If it was a move to this folder, the keys are then in neither place.
              To take back all of it, <Link to={pathOf(commonFolder([prefix, preview.outside]), firstOf(write).Index)}>open it in the folder above</Link>.
            </Notice>
          )}
          {children}
          {contested.length > 0 && (
            <Notice level="warn" title={`Other writes have changed ${plural(contested.length, "key")} since`}>
              <KeyNames label="Changed since" names={contested.map(({ key }) => laterLine(key))} />
              {[true, false].map((choice) => (
                <label class="check">
                  <input type="radio" name="later" checked={keeps === choice} onChange={() => setKeeps(choice)} />
                  {choice ? "Leave these keys as they are now" : "Take these keys back too"}
                </label>
              ))}
            </Notice>
          )}
          {[...Map.groupBy(left, ({ Why }) => Why)].map(([why, keys]) => (
            <Notice key={why} level="warn" title={`${leftText(keys)} cannot go back: ${why}`}>
              <KeyNames label={why} names={keys.map(({ Key }) => Key)} />
            </Notice>
          ))}
          <Unkept lost={reversals.flatMap(({ now }) => now ?? [])} />
          <p role="status"><strong>{reversals.length > 0 ? `${plural(reversals.length, "key goes", "keys go")} back${effectOf(reversals)}.` : "There is nothing to take back."}</strong></p>
          <KeyChanges label="Keys that go back" changes={reversals.map(({ key, now, then }) => ({ before: now, after: then ?? { Key: key, Value: null, Flags: now?.Flags ?? "0" }, deletes: !then }))} />
        </>
      )}
    </Confirm>
  );
}

function effectOf(reversals: UndoPreview["reversals"]): string {
  const deleted = reversals.filter(({ then }) => !then).length;
  return deleted > 0 ? `. This deletes ${plural(deleted, "key")} that did not exist then` : "";
}
