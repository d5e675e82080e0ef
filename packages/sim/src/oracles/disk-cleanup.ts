/**
 * Checks the disk of an idle member. Everything applied must be flushed to the database. The space left over from
 * transfers, crashes and compactions must be reclaimed.
 */

import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import type { Backend } from "@quorate/mvcc";
import { type Actor, Checker, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { hasCorruptDatabase, type SimNode } from "../cluster/node.ts";

/**
 * Matches the large temporary files that could be left over: snapshots in transit, and the directories of a database
 * repair. A leftover second database is checked separately.
 */
const TEMPORARY = /\/member\/(outgoing-|snap\/|mending\/|mended\/)/;
/** The number of released segments that the WAL keeps for reuse. */
const SPARE_SEGMENTS = 4;
/** The storage engine rewrites files while more than this fraction of the database is compacted garbage. */
const DROPPED_SHARE = 1 / 7;

/** What one process has written to its WAL. */
interface Written {
  /** The Raft index of the newest snapshot recorded in the WAL when the process started. */
  readonly firstMark: number;
  /**
   * The highest Raft index that the WAL has ever contained. The WAL retains a segment for its entries even if those
   * entries were overwritten later.
   */
  highest: number;
  /**
   * For each segment, the value that `highest` had when the segment was last written. For a segment that this process
   * has not written, it is the value from when the process started.
   */
  readonly reached: Map<string, number>;
  /** The paths on which a disk call has failed. A database whose deletion failed remains until the next start. */
  readonly failed: Set<string>;
}

export class DiskCleanup extends Checker<Cluster> implements Actor {
  protected readonly oracle = "bounds";
  readonly #written = new Map<SimNode, Written>();
  /**
   * For each database, the last Raft index that it had persisted when this checker first saw it after the faults
   * healed. Disk space is reclaimed only after a later commit.
   */
  readonly #healedAt = new WeakMap<Backend, number>();

  started(node: SimNode): void {
    const { wal, markerIndex: markedIndex, raft } = node.machine.resources;
    const highest = Math.max(wal.lastIndex, this.#written.get(node)?.highest ?? 0);
    const reached = new Map(segmentsOf(node).map((path) => [path, highest]));
    const failed = new Set<string>();
    const written = { firstMark: markedIndex, highest, reached, failed };
    this.#written.set(node, written);
    node.diskCalls.watch((call, path, error) => {
      if (error !== null) failed.add(path);
      if (call !== "writeDurably") return;
      written.highest = Math.max(written.highest, raft.lastIndex);
      reached.set(path, written.highest);
    });
  }

  pendingForService(): null {
    for (const node of this.cluster.runningNodes()) {
      const { backend } = node.member.state;
      if (!this.#healedAt.has(backend)) this.#healedAt.set(backend, backend.flushedIndex);
    }
    return null;
  }

  pendingForQuiescence(): PendingCondition | null {
    for (const node of this.cluster.runningNodes()) {
      const pending = this.#unflushed(node) ?? this.#leftOver(node) ?? this.#notReclaimed(node);
      if (pending !== null) return pending;
    }
    return null;
  }

  #unflushed(node: SimNode): PendingCondition | null {
    const { appliedIndex, flushedIndex, unflushedCount } = node.member.state.backend;
    if (flushedIndex === appliedIndex && unflushedCount === 0) return null;
    const detail = `${node.name} has applied ${appliedIndex} and flushed ${flushedIndex}`;
    return this.pending("what is applied reaches the database", detail);
  }

  #leftOver(node: SimNode): PendingCondition | null {
    const { disk, machine } = node;
    const { failed } = this.#written.get(node)!;
    const inUse = machine.databases.directoryOf(machine.storage);
    const left = [
      ...disk.paths().filter((path) => path.startsWith(`${MEMBER_DIRECTORY}/`) && TEMPORARY.test(path)),
      ...machine.databases.directories.filter((directory) => directory !== inUse && !failed.has(directory)),
    ];
    return left.length === 0
      ? null
      : this.pending("no snapshot and no second database is left over", `${node.name} has ${left.join(", ")}`);
  }

  #notReclaimed(node: SimNode): PendingCondition | null {
    const { state, walWriter: logWriter } = node.member;
    const { backend } = state;
    const { firstMark, reached } = this.#written.get(node)!;
    const { markerIndex: markedIndex } = logWriter;
    const segments = segmentsOf(node);
    const needless = segments.filter((path) => (reached.get(path) ?? 0) < markedIndex);
    // Besides the spare WAL segments, allow for the new segment that the WAL starts after a snapshot.
    if (markedIndex > firstMark && needless.length > SPARE_SEGMENTS + 1) {
      const detail = `${node.name} has ${segments.length} segments, and a snapshot marker at ${markedIndex}`;
      return this.pending("the WAL releases the segments that the database covers", detail);
    }
    const hasCommitted = backend.flushedIndex > (this.#healedAt.get(backend) ?? backend.flushedIndex);
    const sizeBytes = backend.storage.sizeBytes();
    const droppedBytes = sizeBytes - backend.storage.sizeInUseBytes();
    if (!hasCommitted || droppedBytes <= sizeBytes * DROPPED_SHARE || hasCorruptDatabase(node)) return null;
    const detail = `${node.name} keeps ${droppedBytes} of ${sizeBytes} bytes as garbage`;
    return this.pending("the space of compacted revisions is reclaimed", detail);
  }
}

function segmentsOf({ disk }: SimNode): string[] {
  return disk.paths().filter((path) => path.startsWith(`${MEMBER_DIRECTORY}/`) && path.endsWith(".wal"));
}
