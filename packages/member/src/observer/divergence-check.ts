/**
 * Tells whether an observer's log is a beginning of a member's. Within one cluster it always is. But a cluster that was forced anew,
 * or wiped and begun again, has the id of the one before, and may have other entries under the same index and term. An observer that
 * went on from there would serve a mixture of two histories. History IDs show that at once, but not every member or observer knows its own.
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

/** That is enough to tell the changes that a forced start appends from any other entry. */
const HEAD_BYTES = 32;

/** `last` is the end of the observer's log, stored or not. */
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

/** False if the member's history shows that it does not lead through this position. The member has applied `position.index`. */
export function containsPosition(history: History, position: LogPosition): boolean {
  const at = index(position.index);
  if (at === 0) return true;
  if ((history.logStorage.term(at) ?? position.term) !== position.term) return false;
  const head = headOf(history, at, position.term);
  if (head.length > 0 && position.head.length > 0 && Buffer.compare(head, position.head) !== 0) return false;
  const { store, backend } = history.state;
  if (position.revision > store.revision) return false;
  // An entry makes one revision at most, and one may be half applied. A restore that has raised the revision leaves no other trace.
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
