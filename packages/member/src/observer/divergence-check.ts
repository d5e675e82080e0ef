/**
 * Checks whether an observer's Raft log is a prefix of a member's. Within one cluster it always is. But a cluster that
 * was restarted with --force-new-cluster, or wiped and bootstrapped again, has the same cluster ID and may have
 * different entries at the same index and term. An observer that kept replicating would serve a mix of two histories.
 * History IDs reveal this immediately, but not every member or observer knows its history ID.
 */
import type { LogPosition } from "@quorate/api/messages";
import type { Store } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/platform";
import { type EntryId, index, type LogStorage, nextIndex } from "@quorate/raft";
import type { StateMachine } from "../state-machine/state-machine.ts";

export interface History {
  readonly logStorage: Pick<LogStorage, "entries" | "firstIndex" | "lastIndex" | "term">;
  readonly state: Pick<StateMachine, "backend"> & { readonly store: Pick<Store, "revision"> };
}

/**
 * How many bytes of the observer's last entry are compared with the member's entry. That is enough to distinguish the
 * configuration changes of --force-new-cluster from any other entry.
 */
const HEAD_BYTES = 32;

/** Returns the observer's log position. `last` is the last entry of its Raft log, whether or not it is durable. */
export function positionOf(history: History, last: { readonly index: number; readonly term: number }): LogPosition {
  const { revision } = history.state.store;
  const head = headOf(history, index(last.index), last.term);
  const { appliedIndex } = history.state.backend;
  return {
    index: last.index,
    term: last.term,
    head,
    revision,
    revisionTimeMs: timeOf(history, revision),
    appliedIndex,
  };
}

/**
 * Returns false if the member's history provably does not contain this position. The member must have applied
 * `position.index`.
 */
export function containsPosition(history: History, position: LogPosition): boolean {
  const at = index(position.index);
  if (at === 0) return true;
  if ((history.logStorage.term(at) ?? position.term) !== position.term) return false;
  const head = headOf(history, at, position.term);
  if (head.length > 0 && position.head.length > 0 && Buffer.compare(head, position.head) !== 0) return false;
  const { store, backend } = history.state;
  if (position.revision > store.revision) return false;
  // Compare the revision difference with the number of entries in between. Each entry creates at most one revision, and
  // one entry may be partly applied. A larger difference is the only sign of a restore that bumped the revision.
  const entryCount = backend.appliedIndex + 1 - position.appliedIndex;
  if (position.appliedIndex > 0 && store.revision - position.revision > entryCount) return false;
  const timeMs = timeOf(history, position.revision);
  return timeMs === 0 || position.revisionTimeMs === 0 || timeMs === position.revisionTimeMs;
}

function headOf({ logStorage }: History, at: EntryId["index"], term: number): Uint8Array {
  if (at < logStorage.firstIndex() || at > logStorage.lastIndex() || logStorage.term(at) !== term) return NO_BYTES;
  return logStorage.entries(at, nextIndex(at), 0)![0]!.data.subarray(0, HEAD_BYTES);
}

function timeOf({ state }: History, revision: number): number {
  return state.backend.revisionMetadata.of([revision])[0]?.timeMs ?? 0;
}
