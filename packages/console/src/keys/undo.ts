/**
 * Undoes a deletion that this page has made. What a request deleted at revision R is its range at revision R - 1.
 *
 * As in `quorate undelete`, keys come back in the order of their creation, and only if this deletion is still their last
 * change. Each write requires that its key is absent, so an undo may be repeated after any failure.
 */

import { sizeText } from "@quorate/platform/formats";
import { countText } from "../components/number-format.ts";
import { isCompacted, type Member, mayBeApplied } from "../member/api-client.ts";
import { compareBytes, type KeyRange, textOfKey } from "../member/bytes.ts";
import { type KeyRecord, writeKey } from "./key-calls.ts";
import { mayBeObject } from "./value/value.ts";
import { readLastVersion } from "./versions.ts";
import { readWholeRange, SIZE_BYTES_MAX } from "./whole-range.ts";

/** The most keys that the page puts back. Each takes two round trips. */
const UNDO_KEY_COUNT_MAX = 200;

/** One request that has deleted at least one key. */
export interface DeletedBatch {
  readonly range: KeyRange;
  readonly revision: number;
  readonly count: number;
}

export interface Deletion {
  /** The key, or the prefix. */
  readonly name: Uint8Array;
  readonly isPrefix: boolean;
  /** Oldest first. Empty only if `doubtfulSince` is set. */
  readonly batches: readonly DeletedBatch[];
  /** If the outcome of a further request is unknown, the first revision that it may have. Otherwise null. */
  readonly doubtfulSince: number | null;
}

/** What an undo has done so far. Keys are given as display text. */
export interface UndoProgress {
  /** The number of keys that exist with their old values, whoever has written them. */
  readonly backCount: number;
  readonly changedSince: readonly string[];
  readonly leased: readonly string[];
  /** The key whose write has failed, but may have been applied. */
  readonly doubtful: string | null;
}

/** Returns a sentence about why only the command can undo the deletion, or null if the page may try. */
export function obstacleOf(deletion: Deletion): string | null {
  if (deletion.doubtfulSince !== null)
    return "A request got no response, and may have deleted keys that are not counted here.";

  const isLarge = deletion.batches.length > 1 || deletedCountOf(deletion) > UNDO_KEY_COUNT_MAX;
  return isLarge ? `The console can undo a deletion of up to ${countText(UNDO_KEY_COUNT_MAX)} keys.` : null;
}

export function deletedCountOf({ batches }: Deletion): number {
  return batches.reduce((sum, { count }) => sum + count, 0);
}

/** Returns the flag with which `quorate undelete` selects the deletion. */
export function undeleteFlagOf({ batches, doubtfulSince }: Deletion): string {
  const first = batches[0]?.revision;
  const last = batches.at(-1)?.revision;
  if (doubtfulSince !== null) return `--since ${first ?? doubtfulSince}`;
  return first === last ? `--revision ${first}` : `--revision ${first}-${last}`;
}

/**
 * Puts the keys back, and calls `report` whenever it has got further. Rejects at the first failure. `earlier` is the last
 * report of an attempt that has failed, where this one resumes.
 */
export async function undo(
  member: Member,
  batch: DeletedBatch,
  earlier: UndoProgress | null,
  report: (progress: UndoProgress) => void,
): Promise<void> {
  const records = await readDeleted(member, batch);
  await refuseKubernetesObjects(records);

  const leased = records.filter(({ lease }) => lease !== null).map(({ key }) => textOfKey(key));
  const permanent = records.filter(({ lease }) => lease === null).sort((a, b) => a.createRevision - b.createRevision);
  let progress: UndoProgress = earlier ?? { backCount: 0, changedSince: [], leased, doubtful: null };
  report(progress);

  const settledCount = progress.backCount + progress.changedSince.length;
  for (const record of permanent.slice(settledCount)) {
    const text = textOfKey(record.key);
    const isBack = await putBack(member, record, batch.revision, () => report({ ...progress, doubtful: text }));
    if (isBack) progress = { ...progress, backCount: progress.backCount + 1, doubtful: null };
    else progress = { ...progress, changedSince: [...progress.changedSince, text], doubtful: null };
    report(progress);
  }
}

async function readDeleted(member: Member, { range, revision }: DeletedBatch): Promise<readonly KeyRecord[]> {
  const found = await readWholeRange(member, range, revision - 1).catch((error: Error) => {
    throw isCompacted(error)
      ? new Error("a compaction has removed the deleted values, so only a backup can have them")
      : error;
  });
  if (found === null) throw new Error(`the console can undo a deletion of up to ${sizeText(SIZE_BYTES_MAX)}`);
  return found.records;
}

/** Kubernetes would delete some objects again, and only `quorate undelete` can tell which. */
async function refuseKubernetesObjects(records: readonly KeyRecord[]): Promise<void> {
  // All keys of an API server begin with a slash.
  const suspects = records.filter(({ key, value }) => key[0] === "/".charCodeAt(0) && mayBeObject(value));
  if (suspects.length === 0) return;

  const { readObject } = await import("./value/kubernetes.ts").catch(() => {
    throw new Error("the decoder for Kubernetes' objects could not be loaded");
  });
  const found = suspects.find(({ key, value, modRevision }) => readObject(key, value, modRevision) !== null);
  if (found === undefined) return;
  throw new Error(`the key ${textOfKey(found.key)} holds a Kubernetes object, which the console does not put back`);
}

/**
 * Resolves with true if the key has its old value, and with false if somebody has changed it since `deletedRevision`.
 * Calls `onDoubt` before it rejects, if the write may have been applied.
 */
async function putBack(
  member: Member,
  { key, value }: KeyRecord,
  deletedRevision: number,
  onDoubt: () => void,
): Promise<boolean> {
  let last = await readLastVersion(member, key);
  const isUntouched = last === null || last.revision <= deletedRevision;
  if (isUntouched) {
    const written = await writeKey(member, key, value, 0).catch((error: Error) => {
      if (mayBeApplied(error)) onDoubt();
      throw error;
    });
    if (written !== null) return true;
    last = await readLastVersion(member, key);
  }

  return last !== null && last.version > 0 && !last.isLeased && compareBytes(last.value, value) === 0;
}
