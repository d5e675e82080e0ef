/**
 * The oracle that nothing is lost on one machine: whatever its log or its database has called durable is there after any crash.
 * raft-invariants.ts asks it what each member's disk holds.
 *
 *   log says durable ──────▶ DurableLog of the machine ──┐
 *   database says durable ─▶ its flushed index ──────────┴─▶ compared with what each start finds
 */
import type { MemberParts } from "@quorate/member/testing";
import { type Entry, type HardState, index, type NodeId } from "@quorate/raft";
import type { SimNode } from "../cluster/node.ts";
import type { ClusterView } from "../cluster/observers.ts";
import { DurableLog } from "./durable-log.ts";
import type { Violation } from "./verdict.ts";

/** What one member's disk has to hold. */
interface Promised {
  readonly log: DurableLog;
  /** A write of the log that has not been reported durable. Its first index is 0 if a snapshot replaces the log. */
  pending: { readonly firstIndex: number; readonly hardState: HardState | null } | null;
  /** The highest index that the database has called durable, or has shown at a start. */
  flushedIndex: number;
}

export class Durability {
  /** Gets the entries that have become durable in a log, and those that a start has found there. */
  onDurable: (id: NodeId, log: DurableLog, entries: readonly Entry[]) => void = () => {};
  readonly #cluster: ClusterView;
  readonly #promised = new Map<NodeId, Promised>();

  constructor(cluster: ClusterView) {
    this.#cluster = cluster;
    cluster.observe(this);
  }

  /** What the member's log holds durably; undefined before its first start. */
  logOf(id: NodeId): DurableLog | undefined {
    return this.#promised.get(id)?.log;
  }

  /** The member's disk was lost or exchanged, so its next start may find anything. */
  forget(id: NodeId): void {
    this.#promised.delete(id);
  }

  /** Called when a member has opened its parts and done nothing with them yet. */
  opened(parts: MemberParts): void {
    const { id, logStorage, wal } = parts;
    const promised = this.#promised.get(id) ?? { log: new DurableLog(), pending: null, flushedIndex: 0 };
    this.#promised.set(id, promised);
    this.#checkLog(parts, promised);
    this.#checkDatabase(parts, promised);
    const { log } = promised;
    const base = index(logStorage.firstIndex() - 1);
    const entries = logStorage.entries(index(base + 1), index(logStorage.lastIndex() + 1), Number.POSITIVE_INFINITY);
    promised.pending = null;
    log.restartAt(base, logStorage.term(base) ?? 0);
    log.append(entries ?? []);
    log.setHardState(logStorage.initialState().hardState);
    this.onDurable(id, log, entries ?? []);
    this.#spyOnLog(wal, id, promised);
  }

  ran(node: SimNode): void {
    const promised = this.#promised.get(node.id);
    if (promised !== undefined) promised.flushedIndex = node.member.state.backend.flushedIndex;
  }

  /** The log has everything that it ever reported as durable, except what an unfinished write replaced. */
  #checkLog({ id, logStorage }: MemberParts, { log, pending }: Promised): void {
    if (pending !== null) log.truncate(pending.firstIndex);
    const { hardState } = logStorage.initialState();
    // Term 0: nothing was ever reported as durable, and the log has only what opening it wrote.
    const isOld = log.term === 0 || (hardState.term === log.term && hardState.vote === log.vote);
    const isNew = pending?.hardState?.term === hardState.term && pending.hardState.vote === hardState.vote;
    if (!isOld && !isNew) {
      throw this.#lost(id, "the hard state survives a crash", `had term ${log.term}, has ${hardState.term}`);
    }
    if (pending?.firstIndex === 0) return;
    for (let at = Math.max(log.base + 1, logStorage.firstIndex()); at <= log.lastIndex; at++) {
      const found = logStorage.term(index(at));
      if (found === log.termAt(at)) continue;
      throw this.#lost(id, "the log survives a crash", `had ${log.termAt(at)}/${at}, has ${found}/${at}`);
    }
  }

  /** The database is not older than it was, and each of its records can be read. */
  #checkDatabase({ id, state }: MemberParts, promised: Promised): void {
    const { flushedIndex, storage } = state.backend;
    const rule = "the database survives a crash";
    if (flushedIndex < promised.flushedIndex) {
      throw this.#lost(id, rule, `had index ${promised.flushedIndex}, has ${flushedIndex}`);
    }
    try {
      storage.scanRecords(0, 0, { visit: () => true });
    } catch (error) {
      throw this.#lost(id, rule, `cannot read it: ${error}`, { cause: error });
    }
  }

  #spyOnLog(wal: MemberParts["wal"], id: NodeId, promised: Promised): void {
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
    return this.#cluster.world.verdict.broken("nothing-lost", rule, `${this.#cluster.nameOf(id)} ${detail}`, options);
  }
}
