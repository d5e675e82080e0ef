/**
 * Checks that an observer can safely replicate from a member: the observer's Raft log must be a prefix of the member's.
 *
 * Normally it is. But suppose that the cluster is restarted with --force-new-cluster, or wiped and bootstrapped again,
 * while the observer keeps its data. The cluster keeps its ID, but may write different entries at indexes and terms
 * that the observer already has. If the observer kept replicating, it would serve a mix of old and new data.
 *
 * Such a restart also gives the cluster a new history ID, which exists to reveal it. But not every member or observer
 * knows its history ID, so the logs are compared too.
 */
import type { LogPosition, MemberStanding } from "@quorate/api/messages";
import type { Store } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/platform";
import { type ConfState, type EntryId, index, type LogStorage, NO_NODE, nextIndex } from "@quorate/raft";
import type { StateMachine } from "../state-machine/state-machine.ts";

export interface History {
  readonly logStorage: Pick<LogStorage, "entries" | "firstIndex" | "lastIndex" | "term">;
  readonly state: Pick<StateMachine, "backend"> & { readonly store: Pick<Store, "revision"> };
}

/**
 * To detect diverged logs, this many leading bytes of an observer's last entry are compared with the
 * member's entry at the same index. That is enough to distinguish the configuration changes of --force-new-cluster from
 * any other entry.
 */
const HEAD_BYTES = 32;

/**
 * Returns the log position that an observer sends to members, which check it for divergence. `last` is the last entry
 * of the observer's Raft log, whether or not it is durable.
 */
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
 * Returns false if an observer provably has data that this member never had. `position` is the end of the observer's
 * Raft log, as the observer reported it. This member must have applied `position.index`.
 */
export function containsPosition(history: History, position: LogPosition): boolean {
  const at = index(position.index);
  if (at === 0) return true;
  if ((history.logStorage.term(at) ?? position.term) !== position.term) return false;
  const head = headOf(history, at, position.term);
  if (head.length > 0 && position.head.length > 0 && Buffer.compare(head, position.head) !== 0) return false;
  const { store, backend } = history.state;
  if (position.revision > store.revision) return false;
  // Detect that the cluster was restored with a bumped revision, which nothing else reveals. Each entry creates at most
  // one revision. So a member that has applied N more entries than the observer can be at most N revisions ahead, plus
  // one for an entry that is partly applied.
  const entryCount = backend.appliedIndex + 1 - position.appliedIndex;
  if (position.appliedIndex > 0 && store.revision - position.revision > entryCount) return false;
  const timeMs = timeOf(history, position.revision);
  return timeMs === 0 || position.revisionTimeMs === 0 || timeMs === position.revisionTimeMs;
}

/**
 * A position that no member contains. An observer sends it to be treated as diverged: the member records the writes
 * that only the observer may hold, and then rejects it, so that it quarantines its files.
 */
export const DIVERGED_POSITION: Partial<LogPosition> = { index: 1, revision: Number.MAX_SAFE_INTEGER };

/**
 * Returns true if no --force-new-cluster has removed members of `known`, an observer's configuration, from the cluster
 * of `member`. That flag keeps one member, so two of them under one leader prove it. `all` includes `member`.
 */
export function continuesCluster(member: MemberStanding, all: readonly MemberStanding[], known: ConfState): boolean {
  if (member.leader === NO_NODE) return false;
  const peers = all.filter(({ leader, term }) => leader === member.leader && term === member.term);
  const ids = [...known.voters, ...known.learners];
  const kept = ids.filter((id) => id === member.leader || peers.some((each) => each.id === id));
  return kept.length >= (ids.length === 1 ? 1 : 2);
}

function headOf({ logStorage }: History, at: EntryId["index"], term: number): Uint8Array {
  if (at < logStorage.firstIndex() || at > logStorage.lastIndex() || logStorage.term(at) !== term) return NO_BYTES;
  return logStorage.entries(at, nextIndex(at), 0)![0]!.data.subarray(0, HEAD_BYTES);
}

function timeOf({ state }: History, revision: number): number {
  return state.backend.revisionMetadata.of([revision])[0]?.timeMs ?? 0;
}
