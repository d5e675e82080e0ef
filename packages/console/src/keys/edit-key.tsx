/**
 * The editor for creating or changing a key: edit, review the diff, save. Saving is a compare-and-swap on the revision
 * that the user reviewed. After a concurrent write, both changes are shown and neither is lost. Restoring an old version
 * is an edit that begins at the review.
 *
 * Only a success is taken from a save's response. After anything else the stored key decides, because a response can be
 * lost, and a browser may then send the request again by itself, which fails the comparison.
 */

import { sizeText } from "@quorate/platform/formats";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import { Button, focusIfLost, submitting, TextField } from "../components/controls.tsx";
import { ErrorNotice, Notice } from "../components/notice.tsx";
import { grantLease, revokeLease } from "../leases/lease-calls.ts";
import type { Member } from "../member/api-client.ts";
import { compareBytes, textOfKey } from "../member/bytes.ts";
import { useAttempt } from "../page-hooks.ts";
import { bytesOfEdited, type Draft, EDITED_BYTES_MAX, isOwnWrite, secondsOf, withEdited, withValue } from "./drafts.ts";
import { type KeyRecord, writeKey } from "./key-calls.ts";
import { DiffView } from "./value/diff-view.tsx";
import { DecodedDiff, type DecodedDiffProps, useDecoder } from "./value/object-views.tsx";
import { readValue } from "./value/value.ts";
import { download } from "./value/value-view.tsx";

interface EditKeyProps {
  readonly keyBytes: Uint8Array;
  readonly fileName: string;
  readonly draft: Draft;
  /** The key's current record; null if it does not exist. */
  readonly current: KeyRecord | null;
  /** Called with null if the draft is discarded. */
  readonly onChange: (draft: Draft | null) => void;
  readonly onSaved: (draft: Draft, revision: number) => void;
  /** Called after a save without a success, when `current` has to be read again. */
  readonly onOutdated: () => void;
}

const NO_KEY = { value: new Uint8Array(), modRevision: 0 };

/** An edit is compared as it was typed, because decoding an object would hide some changes. */
function EditDiff({ left, right, leftTitle, rightTitle }: DecodedDiffProps) {
  return <DiffView left={left.value} right={right.value} leftTitle={leftTitle} rightTitle={rightTitle} />;
}

/** A restored version was never in the editor, so a Secret's data stays hidden. */
function RestoreDiff(props: DecodedDiffProps) {
  return <DecodedDiff {...props} hasManagedFields />;
}

export function EditKey({ keyBytes, fileName, draft, current, onChange, onSaved, onOutdated }: EditKeyProps) {
  const { base, file, edited, timeToLive, restored, hadLease } = draft;
  /**
   * The stored version of the key that the user's edit is compared with in the review step. Null while the user is
   * still editing.
   */
  const [compared, setCompared] = useState<{ readonly record: KeyRecord | null } | null>(
    restored === undefined ? null : { record: base },
  );
  const { attempt, isBusy, error } = useAttempt();
  const value = useMemo(() => file ?? bytesOfEdited(edited), [file, edited]);

  const isReviewingRestore = restored !== undefined && compared !== null;
  const decodedValues = isReviewingRestore ? [base?.value, compared.record?.value, value] : [];
  const decoder = useDecoder(decodedValues.filter((each) => each != null));
  const lacksDiff = decoder === "loading" || decoder === "failed";

  const form = useRef<HTMLFormElement>(null);
  const isWriting = compared === null;
  useEffect(
    () => focusIfLost(form.current?.querySelector(isWriting ? "textarea" : ".primary")),
    [isWriting, lacksDiff],
  );

  const isOwn = current !== null && isOwnWrite(draft, current);
  const isOvertaken = !isOwn && current?.modRevision !== base?.modRevision;
  const isNew = current === null && base === null;
  const isSeen = isNew || (compared !== null && compared.record?.modRevision === current?.modRevision);
  const isStored = current !== null && value !== null && compareBytes(value, current.value) === 0;
  useEffect(() => {
    if (!isOwn) return;
    if (isStored) return onSaved(draft, current.modRevision);

    // The user has gone on typing, and that is now a change of the saved value.
    onChange({ ...draft, base: current, sent: [] });
    setCompared(null);
  }, [isOwn]);

  const seconds = timeToLive.trim() === "" ? null : secondsOf(timeToLive);
  const problem =
    value === null
      ? "Each byte takes two hexadecimal digits."
      : seconds === null && timeToLive.trim() !== ""
        ? "Write the time to live like 30s, 5m or 1h 30m."
        : null;
  const isUnchanged = isStored && seconds === null;
  const willBeLeased = seconds !== null || current?.lease != null;
  const dropsLease = hadLease && !willBeLeased;
  const gainsLease = seconds === null && current?.lease != null && current.lease !== base?.lease;
  const Diff = restored === undefined ? EditDiff : RestoreDiff;
  const canSubmit = !isBusy && problem === null && !isUnchanged && !lacksDiff;

  const submitText = (): string => {
    if (!isSeen) return "Review changes";
    if (isOvertaken) return current === null ? "Create it again" : "Overwrite with mine";
    if (restored !== undefined) return `Restore revision ${restored.revision}`;
    return isNew ? "Create" : "Save";
  };
  const save = async (member: Member): Promise<void> => {
    const overRevision = current?.modRevision ?? 0;
    const sending = { ...draft, sent: [...draft.sent, { value: value!, overRevision, isLeased: willBeLeased }] };
    onChange(sending);

    const revision = await store(member, keyBytes, value!, overRevision, seconds).catch((error: Error) => {
      onOutdated();
      throw error;
    });
    if (revision === null) onOutdated();
    else onSaved(sending, revision);
  };
  const submit = submitting(() => {
    // Ctrl+Enter submits the form even if its button is disabled.
    if (!canSubmit) return;
    if (isSeen) void attempt(save);
    else setCompared({ record: current });
  });

  return (
    <form
      ref={form}
      class="edit-key"
      onSubmit={submit}
      onKeyDown={(event) => {
        if (event.key === "Enter" && (event.ctrlKey || event.metaKey)) event.currentTarget.requestSubmit();
      }}
    >
      {isOvertaken && (
        <Notice kind="warning">
          {current === null
            ? `This key has ${base?.lease == null ? "been deleted" : "expired or been deleted"} since you began. To save creates it again.`
            : base === null
              ? "Somebody else has created this key since you began."
              : `Somebody else has changed this key since you began: revision ${base.modRevision} became ${current.modRevision}.`}{" "}
          Nothing that you have written is lost.
        </Notice>
      )}
      {compared !== null && value !== null ? (
        <>
          {compared.record !== null && compared.record.modRevision !== base?.modRevision && (
            <section class="stack">
              <h3>What the other change did</h3>
              <Diff
                decoder={decoder}
                keyBytes={keyBytes}
                left={base ?? NO_KEY}
                right={compared.record}
                leftTitle="When you began"
                rightTitle={`Revision ${compared.record.modRevision}`}
              />
            </section>
          )}
          <section class="stack">
            <h3>{isOvertaken ? "What yours would change now" : "What you change"}</h3>
            <Diff
              decoder={decoder}
              keyBytes={keyBytes}
              left={compared.record ?? NO_KEY}
              right={{ value, modRevision: compared.record?.modRevision ?? 0 }}
              leftTitle={compared.record === null ? "No such key" : `Revision ${compared.record.modRevision}`}
              rightTitle={restored === undefined ? "Yours" : `Restored from revision ${restored.revision}`}
            />
          </section>
        </>
      ) : (
        <ValueEditor draft={draft} fileName={fileName} onChange={onChange} />
      )}
      {(current === null || dropsLease || timeToLive !== "") && (
        <TextField
          label="Time to live (the key is deleted after it; empty: never)"
          class="time-to-live"
          value={timeToLive}
          placeholder="30s, 5m, 1h 30m"
          onInput={(text) => onChange({ ...draft, timeToLive: text })}
        />
      )}
      {compared !== null && value !== null && wasJson(base) && readValue(value).kind !== "json" && (
        <Notice kind="warning">The value was JSON, and yours is not. Its readers may not expect that.</Notice>
      )}
      {dropsLease && (
        <Notice kind="warning">
          {restored === undefined ? "The key had a lease. Yours" : "That version had a lease. The restored key"} has
          none, and never expires. Give it a time to live if it should.
        </Notice>
      )}
      {gainsLease && <Notice kind="warning">The key has got a lease since you began. Yours expires with it.</Notice>}
      {problem !== null && <Notice kind="warning">{problem}</Notice>}
      <ErrorNotice error={error} action={`change the key ${textOfKey(keyBytes)}`} />
      <div class="row">
        <button type="submit" class="primary" disabled={!canSubmit}>
          {submitText()}
        </button>
        {compared !== null && <Button text="Continue editing" onClick={() => setCompared(null)} />}
        <Button text="Discard" class="quiet push" onClick={() => onChange(null)} />
      </div>
    </form>
  );
}

function wasJson(base: KeyRecord | null): boolean {
  return base !== null && readValue(base.value).kind === "json";
}

/** Writes the key conditionally. If `seconds` is set, attaches it to a new lease with that TTL. */
async function store(
  member: Member,
  key: Uint8Array,
  value: Uint8Array,
  modRevision: number,
  seconds: number | null,
): Promise<number | null> {
  if (seconds === null) return writeKey(member, key, value, modRevision);
  const lease = await grantLease(member, seconds);
  // After an error the key may be written, so the lease must stay. The leader ends it if it has no key.
  const revision = await writeKey(member, key, value, modRevision, lease);
  if (revision === null) await revokeLease(member, lease).catch(() => {});
  return revision;
}

interface ValueEditorProps {
  readonly draft: Draft;
  readonly fileName: string;
  readonly onChange: (draft: Draft) => void;
}

/** The text area for a value, with the option to upload a file instead. */
function ValueEditor({ draft, fileName, onChange }: ValueEditorProps) {
  const { base, edited, file } = draft;
  const choose = async (chosen: File | undefined): Promise<void> => {
    if (chosen === undefined) return;
    onChange(withValue(draft, new Uint8Array(await chosen.arrayBuffer())));
  };
  const isLarge = file !== null || edited.text.length > 3 * EDITED_BYTES_MAX || isLargeText(draft);
  return (
    <div class="stack">
      {isLarge ? (
        <p class="notice info">
          {file === null
            ? `The value has ${sizeText(base?.value.length ?? edited.text.length)}, which is too much to write in a page. Download it, change it, and choose the changed file here.`
            : `The value that you have chosen has ${sizeText(file.length)}.`}
        </p>
      ) : (
        <label>
          {edited.form === "hex" ? "Value, in hexadecimal digits" : "Value"}
          <textarea
            class="value-editor"
            dir="auto"
            spellcheck={false}
            autocapitalize="off"
            rows={Math.min(24, Math.max(8, edited.text.split("\n", 24).length + 1))}
            value={edited.text}
            onInput={({ currentTarget }) => onChange(withEdited(draft, { ...edited, text: currentTarget.value }))}
          />
        </label>
      )}
      {edited.form === "crlf" && !isLarge && <p class="faint">Its lines end with CR LF, and will again.</p>}
      <div class="row">
        {base !== null && isLarge && <Button text="Download" onClick={() => download(base.value, fileName)} />}
        <label class="value-file">
          Take the value from a file
          <input type="file" onChange={({ currentTarget }) => choose(currentTarget.files?.[0])} />
        </label>
      </div>
    </div>
  );
}

function isLargeText({ edited, base }: Draft): boolean {
  return base !== null && base.value.length > EDITED_BYTES_MAX && edited.text.length > EDITED_BYTES_MAX;
}
