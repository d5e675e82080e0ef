/**
 * The oracle that nothing is lost on one machine: whatever its log or its database has called durable is there after any crash.
 * Nothing is called durable after a failed write or sync of its file. raft-invariants.ts asks it what each member's disk holds.
 *
 *   log says durable ──────▶ DurableLog of the machine ──┐
 *   database says durable ─▶ its flushed index ──────────┴─▶ compared with what each start finds
 */
import type { MemberResources } from "@quorate/member/testing";
import type { Backend } from "@quorate/mvcc";
import { type Entry, type HardState, index, type NodeId } from "@quorate/raft";
import type { ClusterView } from "../cluster/hooks.ts";
import { hasCorruptDatabase, type SimNode } from "../cluster/node.ts";
import { DurableLog } from "./durable-log.ts";
import type { Violation } from "./verdict.ts";

/** One member's disk has to hold this. */
interface DurableState {
  readonly log: DurableLog;
  /** A write of the log that has not been reported durable. Its first index is 0 if a snapshot replaces the log. */
  pending: { readonly firstIndex: number; readonly hardState: HardState | null } | null;
  /** The highest index that the database has called durable, or has shown at a start. */
  flushedIndex: number;
  /** Since the last start, another member's database may have taken the place of this one's. */
  isRepaired: boolean;
}

export class Durability {
  /** Gets the entries that have become durable in a log, and those that a start has found there. */
  onDurable: (id: NodeId, log: DurableLog, entries: readonly Entry[]) => void = () => {};
  readonly #cluster: ClusterView;
  readonly #durable = new Map<NodeId, DurableState>();
  /** The flushed index of each database when a write or sync of it failed. */
  readonly #failedAt = new WeakMap<Backend, number>();

  constructor(cluster: ClusterView) {
    this.#cluster = cluster;
    cluster.listen(this);
  }

  /** What the member's log holds durably; undefined before its first start. */
  logOf(id: NodeId): DurableLog | undefined {
    return this.#durable.get(id)?.log;
  }

  /** The member's disk was lost or exchanged, so its next start may find anything. */
  forget(id: NodeId): void {
    this.#durable.delete(id);
  }

  /** The member's log is about to take up the database of another member. */
  beforeRepair(id: NodeId): void {
    const promised = this.#durable.get(id);
    if (promised !== undefined) promised.isRepaired = true;
  }

  /** The system reports a failed write or sync once and then forgets the bytes, so a second try that succeeds proves nothing. */
  started(node: SimNode): void {
    const failedSegments = new Set<string>();
    node.diskCalls.watch((call, path, error) => {
      if (call === "writeDurably" && failedSegments.has(path)) {
        throw this.#lost(node.id, "a log is not written after a failed write", `writes ${path} again`);
      }
      if ((error as { code?: string } | null)?.code !== "EIO") return;
      if (path.endsWith(".wal")) failedSegments.add(path);
      const { backend } = node.member.state;
      const { databases } = node.machine;
      const isInUse = `${path}/`.startsWith(`${databases.directoryOf(backend.storage)}/`);
      // A writer that is being closed syncs nothing that a commit relies on.
      if (isInUse && databases.workAt(path) !== null && !this.#failedAt.has(backend)) {
        this.#failedAt.set(backend, backend.flushedIndex);
      }
    });
  }

  /** Called when a member has opened its parts and done nothing with them yet. */
  opened(parts: MemberResources): void {
    const { id, logStorage, wal } = parts;
    const promised = this.#durable.get(id) ?? {
      log: new DurableLog(),
      pending: null,
      flushedIndex: 0,
      isRepaired: false,
    };
    this.#durable.set(id, promised);
    this.#checkLog(parts, promised);
    this.#checkDatabase(parts, promised);
    const { log } = promised;
    const base = index(logStorage.firstIndex() - 1);
    const entries = logStorage.entries(index(base + 1), index(logStorage.lastIndex() + 1), Number.POSITIVE_INFINITY);
    promised.pending = null;
    promised.isRepaired = false;
    log.restartAt(base, logStorage.term(base) ?? 0);
    log.append(entries ?? []);
    log.setHardState(logStorage.initialState().hardState);
    this.onDurable(id, log, entries ?? []);
    this.#spyOnLog(wal, id, promised);
  }

  afterEvent(node: SimNode): void {
    const promised = this.#durable.get(node.id);
    const { backend } = node.member.state;
    if (promised === undefined || promised.flushedIndex === backend.flushedIndex) return;
    promised.flushedIndex = backend.flushedIndex;
    if (backend.flushedIndex > (this.#failedAt.get(backend) ?? Number.POSITIVE_INFINITY)) {
      throw this.#lost(node.id, "a database commits nothing after a failed sync", `flushes ${backend.flushedIndex}`);
    }
  }

  /** The log has everything that it ever reported as durable, except what an unfinished write replaced. */
  #checkLog({ id, logStorage }: MemberResources, { log, pending, isRepaired }: DurableState): void {
    if (pending !== null) log.truncate(pending.firstIndex);
    const { hardState } = logStorage.initialState();
    // Term 0: nothing was ever reported as durable, and the log has only what opening it wrote.
    const isOld = log.term === 0 || (hardState.term === log.term && hardState.vote === log.vote);
    const isNew = pending?.hardState?.term === hardState.term && pending.hardState.vote === hardState.vote;
    // A database from a later term brings the log into that term.
    const isRaised = isRepaired && hardState.term > log.term;
    if (!isOld && !isNew && !isRaised) {
      throw this.#lost(id, "the hard state survives a crash", `had term ${log.term}, has ${hardState.term}`);
    }
    if (pending?.firstIndex === 0) return;
    // What follows an entry that differs from the committed one can never be committed.
    const base = index(logStorage.firstIndex() - 1);
    if (isRepaired && base > log.base && log.termAt(base) !== logStorage.term(base)) return;
    for (let at = Math.max(log.base + 1, logStorage.firstIndex()); at <= log.lastIndex; at++) {
      const found = logStorage.term(index(at));
      if (found === log.termAt(at)) continue;
      throw this.#lost(id, "the log survives a crash", `had ${log.termAt(at)}/${at}, has ${found}/${at}`);
    }
  }

  /** The database is not older than it was, and each of its records can be read. */
  #checkDatabase({ id, state }: MemberResources, promised: DurableState): void {
    const { flushedIndex, storage } = state.backend;
    const rule = "the database survives a crash";
    // Rot in the last commit of a manifest looks like a commit that a crash has torn. The log has its entries.
    if (this.#cluster.nodes.some((node) => node.id === id && hasCorruptDatabase(node))) return;
    if (flushedIndex < promised.flushedIndex && !promised.isRepaired) {
      throw this.#lost(id, rule, `had index ${promised.flushedIndex}, has ${flushedIndex}`);
    }
    try {
      storage.scanRecords(0, 0, { visit: () => true });
    } catch (error) {
      throw this.#lost(id, rule, `cannot read it: ${error}`, { cause: error });
    }
  }

  #spyOnLog(wal: MemberResources["wal"], id: NodeId, promised: DurableState): void {
    const { log } = promised;
    const save = wal.save.bind(wal);
    wal.save = (entries, hardState, done) => {
      promised.pending = { firstIndex: entries[0]?.index ?? Number.POSITIVE_INFINITY, hardState };
      save(entries, hardState, (error) => {
        if (error === null) {
          log.append(entries);
          if (hardState !== null) log.setHardState(hardState);
          this.onDurable(id, log, entries);
          promised.pending = null;
        }
        done(error);
      });
    };
    const replace = wal.replaceWithSnapshot.bind(wal);
    wal.replaceWithSnapshot = (mark, hardState, done) => {
      promised.pending = { firstIndex: 0, hardState };
      replace(mark, hardState, (error) => {
        if (error === null) {
          log.restartAt(mark.index, mark.term);
          log.setHardState(hardState);
          promised.pending = null;
        }
        done(error);
      });
    };
  }

  #lost(id: NodeId, rule: string, detail: string, options?: ErrorOptions): Violation {
    return this.#cluster.sim.verdict.violate("nothing-lost", rule, `${this.#cluster.nameOf(id)} ${detail}`, options);
  }
}
