/**
 * Checks durability on a single machine: whatever its WAL or database has reported as durable must survive any crash.
 * After a write or fsync of a file has failed, nothing in that file may be reported as durable. raft-invariants.ts asks
 * this checker what each member's disk holds.
 *
 *   WAL reports durable ──────▶ the machine's DurableLog ──┐
 *   database reports durable ─▶ its flushed index ─────────┴─▶ compared with what each restart finds
 */

import { MEMBER_DIRECTORY, type MemberResources } from "@quorate/member/testing";
import type { Backend } from "@quorate/mvcc";
import { type Entry, type HardState, index, type NodeId } from "@quorate/raft";
import { Checker } from "../actor.ts";
import type { ClusterView } from "../cluster/hooks.ts";
import { hasCorruptDatabase, type SimNode } from "../cluster/node.ts";
import { DurableLog } from "./durable-log.ts";

/** The state that one member's disk must contain after a crash. */
interface DurableState {
  readonly log: DurableLog;
  /** A WAL write that has not been reported as durable yet. `firstIndex` is 0 if a snapshot replaces the log. */
  pending: { readonly firstIndex: number; readonly hardState: HardState | null } | null;
  /** The highest index that the database has reported as durable, or that it contained when the member started. */
  flushedIndex: number;
  /** True if a repair may have replaced the database with another member's since the last start. */
  isRepaired: boolean;
}

export class Durability extends Checker<ClusterView> {
  protected readonly oracle = "nothing-lost";
  /**
   * Called with the entries that have become durable in a WAL, and with the entries that a member finds in its WAL at
   * startup.
   */
  onDurable: (id: NodeId, log: DurableLog, entries: readonly Entry[]) => void = () => {};
  readonly #durable = new Map<NodeId, DurableState>();
  /** The flushed index of each database at the time one of its writes or fsyncs failed. */
  readonly #failedAt = new WeakMap<Backend, number>();

  /** Returns the durable contents of the member's log, or undefined before its first start. */
  logOf(id: NodeId): DurableLog | undefined {
    return this.#durable.get(id)?.log;
  }

  /**
   * Forgets what the member's disk must contain, so that any contents are accepted at the member's next start. Call
   * when the disk was lost or replaced.
   */
  forget(id: NodeId): void {
    this.#durable.delete(id);
  }

  /** Call before a repair installs another member's database on this member. */
  beforeRepair(id: NodeId): void {
    const promised = this.#durable.get(id);
    if (promised !== undefined) promised.isRepaired = true;
  }

  /**
   * Watches for failed writes and fsyncs. The kernel reports such a failure once and then drops the bytes, so a
   * successful retry proves nothing.
   */
  started(node: SimNode): void {
    const failedSegments = new Set<string>();
    node.diskCalls.watch((call, path, error) => {
      if (call === "writeDurably" && failedSegments.has(path)) {
        this.#lost(node.memberId, "a log is not written after a failed write", `writes ${path} again`);
      }
      if ((error as { code?: string } | null)?.code !== "EIO" || !/^(write|sync)/.test(call)) return;
      if (path.endsWith(".wal")) failedSegments.add(path);
      const { backend } = node.member.state;
      const { databases } = node.machine;
      const isInUse = `${path}/`.startsWith(`${databases.directoryOf(backend.storage)}/`);
      // Ignore a disk failure in a database writer that is being closed. No commit relies on that writer's fsyncs.
      if (isInUse && databases.workAt(path) !== null && !this.#failedAt.has(backend)) {
        this.#failedAt.set(backend, backend.flushedIndex);
      }
    });
  }

  /** Called when a member has opened its WAL and database, before it uses them. */
  opened(node: SimNode, parts: MemberResources): void {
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
    this.#spyOnLog(node, wal, id, promised);
  }

  afterEvent(node: SimNode): void {
    const promised = this.#durable.get(node.memberId);
    const { backend } = node.member.state;
    if (promised === undefined || promised.flushedIndex === backend.flushedIndex) return;
    promised.flushedIndex = backend.flushedIndex;
    if (backend.flushedIndex > (this.#failedAt.get(backend) ?? Number.POSITIVE_INFINITY)) {
      this.#lost(node.memberId, "a database commits nothing after a failed sync", `flushes ${backend.flushedIndex}`);
    }
  }

  /**
   * Checks that the WAL has everything that it ever reported as durable, except entries that an unfinished write
   * replaced.
   */
  #checkLog({ id, logStorage }: MemberResources, { log, pending, isRepaired }: DurableState): void {
    if (pending !== null) log.truncate(pending.firstIndex);
    const { hardState } = logStorage.initialState();
    // Term 0 means that nothing was ever reported as durable, so the WAL has only what its creation wrote.
    const isOld = log.term === 0 || (hardState.term === log.term && hardState.vote === log.vote);
    const isNew = pending?.hardState?.term === hardState.term && pending.hardState.vote === hardState.vote;
    // A repair copies another member's database. If that database is from a later term, the repair raises the term in
    // the WAL.
    const isRaised = isRepaired && hardState.term > log.term;
    if (!isOld && !isNew && !isRaised) {
      this.#lost(id, "the hard state survives a crash", `had term ${log.term}, has ${hardState.term}`);
    }
    if (pending?.firstIndex === 0) return;
    // A repair copies another member's database, which may conflict with this member's old Raft log. The entries after
    // the conflict can never commit, so the WAL may drop them.
    const base = index(logStorage.firstIndex() - 1);
    if (isRepaired && base > log.base && log.termAt(base) !== logStorage.term(base)) return;
    for (let at = Math.max(log.base + 1, logStorage.firstIndex()); at <= log.lastIndex; at++) {
      const found = logStorage.term(index(at));
      if (found === log.termAt(at)) continue;
      this.#lost(id, "the log survives a crash", `had ${log.termAt(at)}/${at}, has ${found}/${at}`);
    }
  }

  /** Checks that the database has not gone back in time, and that all of its records are readable. */
  #checkDatabase({ id, state }: MemberResources, promised: DurableState): void {
    const { flushedIndex, storage } = state.backend;
    const rule = "the database survives a crash";
    // Skip databases with injected corruption. A corrupt last record in the manifest (the database's journal of
    // commits) looks like a torn write, so the database may lose that commit. The WAL still has the commit's entries.
    if (this.cluster.nodes.some((node) => node.memberId === id && hasCorruptDatabase(node))) return;
    if (flushedIndex < promised.flushedIndex && !promised.isRepaired) {
      this.#lost(id, rule, `had index ${promised.flushedIndex}, has ${flushedIndex}`);
    }
    try {
      storage.scanRecords(0, 0, { visit: () => true });
    } catch (error) {
      const detail = `${this.cluster.nameOf(id)} cannot read it: ${error}`;
      throw this.sim.verdict.violate(this.oracle, rule, detail, { cause: error });
    }
  }

  #spyOnLog({ disk }: SimNode, wal: MemberResources["wal"], id: NodeId, promised: DurableState): void {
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
      // A crash would show this only in the few disk calls before the old database's removal syncs the directory.
      const received = `${MEMBER_DIRECTORY}/db.${mark.index.toString(16).padStart(16, "0")}`;
      if (!disk.hasDurableName(received))
        this.#lost(id, "a received database is durable before the WAL refers to it", `may lose ${received}`);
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

  #lost(id: NodeId, rule: string, detail: string): never {
    this.fail(rule, `${this.cluster.nameOf(id)} ${detail}`);
  }
}
