/**
 * Undoes a deletion that this page has made. What a request deleted at revision R is its range at revision R - 1.
 *
 * As in `quorate undelete`, keys come back in the order of their creation, and only if this deletion is still their last
 * change. That is checked for all keys before the first write, so a compaction during the writes cannot affect them. Each
 * write requires that its key is absent, so an undo may be repeated after any failure.
 */

import { type Action, actionOf, type WriteOutcome, writeOnce } from "@quorate/changes";
import { sizeText } from "@quorate/platform/formats";
import { countText } from "../components/number-format.ts";
import { isCompacted, type Member, mayBeApplied } from "../member/api-client.ts";
import { type KeyRange, textOfKey } from "../member/bytes.ts";
import type { KeyRecord } from "./key-calls.ts";
import { contentsOf, storeOf, versionOf } from "./member-store.ts";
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
  /** The number of keys that have their old values again, written by this undo or by another client. */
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

  let progress: UndoProgress = earlier ?? { backCount: 0, changedSince: [], leased: [], doubtful: null };
  const settledCount = progress.backCount + progress.changedSince.length + progress.leased.length;
  const remaining = [...records].sort((a, b) => a.createRevision - b.createRevision).slice(settledCount);
  report(progress);

  const plan: { record: KeyRecord; action: Action }[] = [];
  for (const record of remaining) plan.push({ record, action: await plannedActionOf(member, record, batch.revision) });

  for (const { record, action } of plan) {
    const text = textOfKey(record.key);
    try {
      const creation = { ...versionOf(record), modRevision: 0, tag: "create" };
      progress = withOutcome(progress, text, action === "create" ? await writeOnce(creation, storeOf(member)) : action);
    } catch (error) {
      if (mayBeApplied(error as Error)) report({ ...progress, doubtful: text });
      throw error;
    }
    report(progress);
  }
}

function withOutcome(progress: UndoProgress, keyText: string, outcome: Action | WriteOutcome): UndoProgress {
  const settled = { ...progress, doubtful: null };
  const isBack = outcome === "applied" || outcome === "already" || outcome === "same";
  if (isBack) return { ...settled, backCount: progress.backCount + 1 };
  if (outcome === "leased") return { ...settled, leased: [...progress.leased, keyText] };

  return { ...settled, changedSince: [...progress.changedSince, keyText] };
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

/** Judges a key by its history, which also shows whether it was written and deleted again. */
async function plannedActionOf(member: Member, record: KeyRecord, deletedRevision: number): Promise<Action> {
  const last = await readLastVersion(member, record.key);
  // A compaction removes all versions of a deleted key, including any write and deletion after this one.
  if (last === null) {
    const key = textOfKey(record.key);
    throw new Error(
      `it is unknown whether somebody has changed the key ${key} since, because its history was not found`,
    );
  }

  const current = last.version === 0 ? undefined : contentsOf(last);
  return actionOf(contentsOf(record), current, { isWrittenSince: last.revision !== deletedRevision });
}
