/** Confirmation dialogs for deleting one key or all keys with a prefix. */

import { sizeText } from "@quorate/platform/formats";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { TextField } from "../components/controls.tsx";
import { Confirmation } from "../components/dialog.tsx";
import { TruncatedList } from "../components/lists.tsx";
import { ErrorNotice } from "../components/notice.tsx";
import { countText, keyCountText } from "../components/number-format.ts";
import { type Member, mayBeApplied } from "../member/api-client.ts";
import { keyAfter, keyOfText } from "../member/bytes.ts";
import { useLoaded } from "../page-hooks.ts";
import { countKeys, type KeyRecord, listKeys, rangeBelow, removeKey, removeRange } from "./key-calls.ts";
import type { DeletedBatch, Deletion } from "./undo.ts";
import { readLastVersion } from "./versions.ts";

interface DeleteKeyProps {
  readonly text: string;
  readonly record: KeyRecord;
  readonly onDeleted: (deletion: Deletion) => void;
  readonly onClose: () => void;
}

/** Deletes one key, unless it has been modified since the dialog opened. */
export function DeleteKey({ text, record: current, onDeleted, onClose }: DeleteKeyProps) {
  const [record] = useState(current);
  const run = async (member: Member): Promise<string> => {
    const { key } = record;
    const revision = await removeAndConfirm(member, record);
    const batch = { range: { key, end: new Uint8Array() }, revision, count: 1 };
    onDeleted({ name: key, isPrefix: false, batches: [batch], doubtfulSince: null });
    return "";
  };
  return (
    <Confirmation
      title="Delete this key"
      button="Delete the key"
      isDangerous
      action={`delete the key ${text}`}
      run={run}
      onClose={onClose}
    >
      <p>
        <bdi class="mono key-name">{text}</bdi> and its value of {sizeText(record.value.length)} will be gone for
        everybody. Its history keeps the value until the next compaction.
      </p>
    </Confirmation>
  );
}

/**
 * Deletes the key, and resolves with the revision of its deletion. Without a success, it asks the key's history: the
 * response may have been lost, and a browser may then send the request again by itself.
 */
async function removeAndConfirm(member: Member, { key, modRevision }: KeyRecord): Promise<number> {
  let failure: Error | undefined;
  try {
    const revision = await removeKey(member, key, modRevision);
    if (revision !== null) return revision;
  } catch (error) {
    if (!mayBeApplied(error as Error)) throw error;
    failure = error as Error;
  }

  const last = await readLastVersion(member, key).catch((error: unknown) => Promise.reject(failure ?? error));
  if (last?.version === 0) return last.revision;
  throw (
    failure ?? new Error("somebody else has just changed this key, and it is still there; close this and look at it")
  );
}

/** The number of keys deleted per request. Much larger batches would stall other clients. */
const BATCH_SIZE = 1000;
const NAMED = 8;

interface DeleteBelowProps {
  readonly prefix: string;
  readonly onDeleted: (deletion: Deletion) => void;
  readonly onClose: () => void;
}

/** Deletes all keys with a prefix, after the user confirms by typing the prefix. */
export function DeleteBelow({ prefix, onDeleted, onClose }: DeleteBelowProps) {
  const [typed, setTyped] = useState("");
  const [deleted, setDeleted] = useState<number | null>(null);
  const stop = useRef(new AbortController());
  const bytes = keyOfText(prefix);
  const action = `delete all keys that begin with ${prefix}`;
  const { value: found = null, error } = useLoaded(async (member, signal) => {
    const listed = listKeys(member, { prefix: bytes, separator: "", after: null, limit: NAMED }, signal);
    const [count, first] = await Promise.all([countKeys(member, bytes, signal), listed]);
    return { count, first };
  });
  // A layout effect ends with the dialog, so no further batch starts after that.
  useLayoutEffect(() => () => stop.current.abort(), []);
  const run = async (member: Member): Promise<string> => {
    setDeleted(0);
    const passed = (count: number): void => setDeleted((before) => (before ?? 0) + count);
    await deleteInBatches(member, bytes, stop.current.signal, { passed, onDeleted });
    return "";
  };
  const keys = found === null ? "many keys" : keyCountText(found.count);
  return (
    <Confirmation
      title={`Delete ${keys}`}
      button={`Delete ${keys}`}
      isDangerous
      isReady={found !== null && typed === prefix}
      action={action}
      run={run}
      onClose={onClose}
    >
      <ErrorNotice error={error} action={action} />
      {found === null && error === null && <p class="faint">Counting…</p>}
      {found !== null && (
        <div class="stack">
          <div>
            <p>
              All keys that begin with <bdi class="mono key-name">{prefix}</bdi> will be gone for everybody:
            </p>
            <TruncatedList class="named-keys" names={found.first.entries.map(({ text }) => text)} count={found.count}>
              {(text) => <bdi class="mono">{text}</bdi>}
            </TruncatedList>
          </div>
          <TextField
            label={
              <span>
                Type <bdi class="mono key-name">{prefix}</bdi> to confirm
              </span>
            }
            class="mono"
            value={typed}
            onInput={setTyped}
            autofocus
          />
          {deleted !== null && (
            <p role="status">
              {countText(deleted)} of {countText(found.count)} deleted. Close this window to stop.
            </p>
          )}
        </div>
      )}
    </Confirmation>
  );
}

/**
 * Deletes the keys, and calls `passed` with the size of each batch. Rejects if a call fails or `signal` aborts. In any case
 * it ends by calling `onDeleted`, if any key may be gone.
 */
async function deleteInBatches(
  member: Member,
  prefix: Uint8Array,
  signal: AbortSignal,
  { passed, onDeleted }: { passed: (count: number) => void; onDeleted: (deletion: Deletion) => void },
): Promise<void> {
  const { key, end } = rangeBelow(prefix);
  const batches: DeletedBatch[] = [];
  let doubtfulSince: number | null = null;
  try {
    for (let hasMore = true; hasMore;) {
      const page = await listKeys(member, { prefix, separator: "", after: null, limit: BATCH_SIZE }, signal);
      const last = page.entries.at(-1);
      hasMore = page.next !== null && last !== undefined;
      const range = { key, end: hasMore ? keyAfter(last!.name) : end };

      // The write is not aborted, because the undo needs its response.
      const { count, revision } = await removeRange(member, range).catch((error: Error) => {
        if (mayBeApplied(error)) doubtfulSince = page.revision + 1;
        throw error;
      });
      if (count > 0) batches.push({ range, revision, count });
      passed(count);
      signal.throwIfAborted();
    }
  } finally {
    if (batches.length > 0 || doubtfulSince !== null)
      onDeleted({ name: prefix, isPrefix: true, batches, doubtfulSince });
  }
}
