/**
 * The oracle that a disk comes to rest: all that is applied reaches the database, and whatever transfers, crashes and compactions have
 * left is given back.
 */
import { MEMBER_DIRECTORY } from "@quorate/member/testing";
import type { Backend } from "@quorate/mvcc";
import type { Actor, PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { hasCorruptDatabase, type SimNode } from "../cluster/node.ts";

/** Snapshots on their way, a mending's directories, and a second database are the large things that may be left. */
const TEMPORARY = /\/member\/(outgoing-|snap\/|mending\/|mended\/)/;
/** The log keeps so many released segments to write them again. */
const SPARE_SEGMENTS = 4;
/** Storage rewrites files while more than this share of the database is compacted away. */
const DROPPED_SHARE = 1 / 7;

/** What one process has written to its log. */
interface Written {
  /** The newest mark before the process wrote any. */
  readonly firstMark: number;
  /** The highest index that the log has ever had. A segment stays for its entries even if others have replaced them. */
  highest: number;
  /** By segment, the highest index that the log had reached when it was last written to, or at the start. */
  readonly reached: Map<string, number>;
  /** The paths at which a call has failed. A database that could not be removed for that stays until the next start. */
  readonly failed: Set<string>;
}

export class DiskCleanup implements Actor {
  readonly #cluster: Cluster;
  readonly #written = new Map<SimNode, Written>();
  /** The flushed index of each database when it was first seen after the faults. Space comes back only after a commit. */
  readonly #healedAt = new WeakMap<Backend, number>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    cluster.listen(this);
  }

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
    for (const node of this.#cluster.runningNodes()) {
      const { backend } = node.member.state;
      if (!this.#healedAt.has(backend)) this.#healedAt.set(backend, backend.flushedIndex);
    }
    return null;
  }

  pendingForQuiescence(): PendingCondition | null {
    for (const node of this.#cluster.runningNodes()) {
      const [rule, detail] = this.#unflushed(node) ?? this.#leftOver(node) ?? this.#notReclaimed(node) ?? [];
      if (rule !== undefined) return { oracle: "bounds", rule, detail: `${node.name} ${detail}` };
    }
    return null;
  }

  #unflushed(node: SimNode): [string, string] | null {
    const { appliedIndex, flushedIndex, unflushedCount } = node.member.state.backend;
    if (flushedIndex === appliedIndex && unflushedCount === 0) return null;
    return ["what is applied reaches the database", `has applied ${appliedIndex} and flushed ${flushedIndex}`];
  }

  #leftOver(node: SimNode): [string, string] | null {
    const { disk, machine } = node;
    const { failed } = this.#written.get(node)!;
    const inUse = machine.databases.directoryOf(machine.storage);
    const left = [
      ...disk.paths().filter((path) => path.startsWith(`${MEMBER_DIRECTORY}/`) && TEMPORARY.test(path)),
      ...machine.databases.directories.filter((directory) => directory !== inUse && !failed.has(directory)),
    ];
    return left.length === 0 ? null : ["no snapshot and no second database is left over", `has ${left.join(", ")}`];
  }

  #notReclaimed(node: SimNode): [string, string] | null {
    const { state, walWriter: logWriter } = node.member;
    const { backend } = state;
    const { firstMark, reached } = this.#written.get(node)!;
    const { markerIndex: markedIndex } = logWriter;
    const segments = segmentsOf(node);
    const needless = segments.filter((path) => (reached.get(path) ?? 0) < markedIndex);
    // One more is the segment that the log has begun to write behind a snapshot.
    if (markedIndex > firstMark && needless.length > SPARE_SEGMENTS + 1) {
      return ["the log gives up what the database has", `has ${segments.length} segments, marked at ${markedIndex}`];
    }
    const hasCommitted = backend.flushedIndex > (this.#healedAt.get(backend) ?? backend.flushedIndex);
    const sizeBytes = backend.storage.sizeBytes();
    const droppedBytes = sizeBytes - backend.storage.sizeInUseBytes();
    if (!hasCommitted || droppedBytes <= sizeBytes * DROPPED_SHARE || hasCorruptDatabase(node)) return null;
    return ["the space of compacted revisions comes back", `keeps ${droppedBytes} of ${sizeBytes} bytes for nothing`];
  }
}

function segmentsOf({ disk }: SimNode): string[] {
  return disk.paths().filter((path) => path.startsWith(`${MEMBER_DIRECTORY}/`) && path.endsWith(".wal"));
}
