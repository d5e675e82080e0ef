/** The notice after a deletion: it offers the undo (undo.ts) or the command for it, and then reports the result. */

import { useEffect, useRef, useState } from "preact/hooks";
import { Button, focusIfLost } from "../components/controls.tsx";
import { TruncatedList } from "../components/lists.tsx";
import { ErrorNotice, Notice } from "../components/notice.tsx";
import { countText, keyCountText } from "../components/number-format.ts";
import { textOfKey } from "../member/bytes.ts";
import { usePage, useSession } from "../page-hooks.ts";
import type { UndoableDeletion } from "./deletions.ts";
import { PrefixCommand } from "./prefix-command.tsx";
import { deletedCountOf, obstacleOf, type UndoProgress, undeleteFlagOf } from "./undo.ts";

const NAMED_MAX = 20;
/** Deletions before these latest ones are folded away, unless their undo has begun. */
const UNFOLDED_COUNT = 3;

/** The notices of the deletions that the user has not dismissed. */
export function DeletionNotices() {
  const { lastUser } = useSession();
  const [showsAll, setShowsAll] = useState(false);
  const own = usePage()
    .deletions.all.use()
    .filter(({ user }) => user === null || user === lastUser);
  const shown = own.filter(({ state }, i) => showsAll || i < UNFOLDED_COUNT || state.value.kind !== "offered");
  return (
    <>
      {shown.map((each) => (
        <DeletionNotice key={each} undoable={each} />
      ))}
      {shown.length < own.length && (
        <p class="deletion">
          <Button
            text={`Show earlier deletions (${countText(own.length - shown.length)})`}
            class="quiet"
            onClick={() => setShowsAll(true)}
          />
        </p>
      )}
    </>
  );
}

function DeletionNotice({ undoable }: { undoable: UndoableDeletion }) {
  const { member, deletions } = usePage();
  const { deletion } = undoable;
  const progress = undoable.progress.use();
  const state = undoable.state.use();
  const isBusy = state.kind === "running";
  const isFinished = state.kind === "finished";
  const error = state.kind === "failed" ? state.error : null;

  const element = useRef<HTMLElement>(null);
  useEffect(() => element.current?.scrollIntoView({ block: "nearest" }), []);
  useEffect(() => {
    if (isFinished) focusIfLost(element.current?.querySelector("button"));
  }, [isFinished]);

  const text = textOfKey(deletion.name);
  const count = deletedCountOf(deletion);
  const obstacle = obstacleOf(deletion);
  const name = <bdi class="mono key-name">{text}</bdi>;
  const keys = deletion.isPrefix ? (
    <>
      {keyCountText(count)} under {name}
    </>
  ) : (
    <>the key {name}</>
  );

  const headline = () => {
    if (progress === null) return <>Deleted {keys}.</>;
    if (isBusy)
      return (
        <>
          Putting back {keys}: {countText(progress.backCount)} so far.
        </>
      );
    if (progress.backCount === count) return <>Put back {keys}.</>;
    if (deletion.isPrefix)
      return (
        <>
          Put back {countText(progress.backCount)} of {keys}.
        </>
      );
    return progress.doubtful === null ? <>Did not put back {keys}.</> : <>Tried to put back {keys}.</>;
  };
  const start = (): Promise<void> => undoable.undo(member);
  const onDismiss = (): void => deletions.dismiss(undoable);

  return (
    <section ref={element} class="deletion" aria-label={`The deletion of ${text}`}>
      <Notice kind={progress === null || isBusy || progress.backCount === count ? "info" : "warning"}>
        <div class="row">
          <span>{headline()}</span>
          {obstacle === null && !isFinished && (
            <Button text={error === null ? "Undo" : "Try again"} disabled={isBusy} onClick={start} />
          )}
          <Button text="✕" class="quiet push" aria-label="Dismiss" disabled={isBusy} onClick={onDismiss} />
        </div>
        {progress !== null && !isBusy && <Omissions progress={progress} />}
        <ErrorNotice error={error} action={`put back ${deletion.isPrefix ? "the keys under" : "the key"} ${text}`} />
        {(obstacle !== null || error !== null) && (
          <div>
            <p>{obstacle} This command shows what it can put back, and asks first:</p>
            <PrefixCommand name="undelete" prefix={deletion.name} flags={[undeleteFlagOf(deletion)]} />
          </div>
        )}
      </Notice>
    </section>
  );
}

/** Names the keys that are not back, with the reason. */
function Omissions({ progress }: { progress: UndoProgress }) {
  const { changedSince, leased, doubtful } = progress;
  return (
    <>
      <NamedKeys reason="Left alone, because somebody has changed them since:" names={changedSince} />
      <NamedKeys reason="Left deleted, because they had a lease, as locks do:" names={leased} />
      <NamedKeys
        reason="It is unknown whether this key is back. Trying again is safe:"
        names={doubtful === null ? [] : [doubtful]}
      />
    </>
  );
}

function NamedKeys({ reason, names }: { reason: string; names: readonly string[] }) {
  if (names.length === 0) return null;
  return (
    <div>
      {reason}
      <TruncatedList class="named-keys" names={names.slice(0, NAMED_MAX)} count={names.length}>
        {(text) => <bdi class="mono">{text}</bdi>}
      </TruncatedList>
    </div>
  );
}
