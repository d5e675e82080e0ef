/**
 * Checks that members which have applied the same entries have the same state. The first member to apply an entry
 * records the effect in the revision ledger (the simulator's reference history of all keys). All other members are
 * compared with that record. So is the same member when it reapplies the entry after a restart.
 *
 *   when                                  what is compared
 *   each commit of a store                the events, and the entry that caused them
 *   each entry that is not a KV write     leases, users, members, alarms and the compacted revision
 *   each start, each snapshot, the end    all of the above, plus every key with its history and lease, read from the database
 *   each snapshot that a client saves     the leases with their keys, users, members and alarms at the snapshot's index
 *
 * Only the third check reads the disk, so this checker does not detect corruption before the member does.
 */

import { AlarmType, RaftOp, RaftRequestView } from "@quorate/api";
import { KeyValue, RangeRequest } from "@quorate/api/messages";
import type { AppliedState } from "@quorate/member";
import { RECORD_OVERHEAD_BYTES, RecordSpan, StorageCorruptError, type Store } from "@quorate/mvcc";
import { type Entry, EntryType } from "@quorate/raft";
import { type Actor, beforeEachCall, Checker } from "../actor.ts";
import type { ClusterView } from "../cluster/hooks.ts";
import type { SimNode } from "../cluster/node.ts";
import {
  describeEvents,
  describeKey,
  describeList,
  FIRST_REVISION,
  isSameEvent,
  isSameKey,
  isSameList,
  type KeyEvent,
  type KeyState,
  keyStateOf,
  type Ledger,
  textOf,
} from "./revision-ledger.ts";

type Tables = Pick<AppliedState, "store" | "lessor" | "auth" | "membership" | "alarms" | "confState">;

/** What this checker remembers about one process of a member. */
interface Watched {
  /**
   * The number of disaster recoveries before this process started. Processes from before the latest restore are not
   * checked.
   */
  readonly era: number;
  /**
   * The store whose keys this checker last read back from the database. Installing a snapshot replaces the member's
   * store.
   */
  store: Store | null;
  /**
   * True if the store was compacting when this checker last read its keys. The checker reads the keys again when the
   * compaction finishes.
   */
  wasCompacting: boolean;
  /**
   * The index of the last non-KV entry at which this checker compared the member's leases, users, members and alarms.
   */
  tablesIndex: number;
}

export class EqualState extends Checker<ClusterView> implements Actor {
  protected readonly oracle = "equal-state";
  readonly #ledger: Ledger;
  readonly #running = new Map<SimNode, Watched>();
  readonly #request = new RaftRequestView();
  readonly #span = new RecordSpan();
  #era = 0;
  /** For each index, the index of the last entry at or before it that is not a KV write. */
  #tablesIndexes: number[] = [];
  /** The non-KV state after each entry that is not a KV write, as text, by index. */
  readonly #tables = new Map<number, string>();
  /**
   * The indexes of the entries that delete a role. Like large writes, they may take several event-loop turns to apply.
   */
  readonly #roleDeletions = new Set<number>();

  constructor(cluster: ClusterView, ledger: Ledger) {
    super(cluster);
    this.#ledger = ledger;
  }

  started(node: SimNode): void {
    const ledger = this.#ledger;
    const { era } = ledger;
    if (era !== this.#era) {
      this.#era = era;
      this.#tablesIndexes = [];
      this.#tables.clear();
      this.#roleDeletions.clear();
    }
    this.#running.set(node, { era, store: null, wasCompacting: false, tablesIndex: -1 });
    const { state } = node.member;
    const { hub } = state;
    const committed = hub.committed.bind(hub);
    hub.committed = (revision, changes) => {
      const events: KeyEvent[] = [];
      // The records of a commit are still in memory, so this reads nothing from disk.
      for (let i = 0; i < changes.length; i++) {
        const span = this.#span;
        state.store.read(changes.node(i), span);
        events.push(eventOf(changes.isTombstone(i), span.buffer, span.start, span.end));
      }
      if (ledger.era === era) this.#committed(node, revision, events);
      committed(revision, changes);
    };
    beforeEachCall(hub, "compacting", (revision) => {
      if (ledger.era === era) ledger.compactRevision = Math.max(ledger.compactRevision, revision);
    });
    this.afterEvent(node);
  }

  applying(node: SimNode, entry: Entry): void {
    const indexes = this.#tablesIndexes;
    if (indexes[entry.index] !== undefined || this.#running.get(node)?.era !== this.#ledger.era) return;
    const op = this.#operationOf(entry);
    const writesKeys = op === RaftOp.Put || op === RaftOp.DeleteRange || op === RaftOp.Txn;
    indexes[entry.index] = writesKeys ? (indexes[entry.index - 1] ?? entry.index) : entry.index;
    if (op === RaftOp.AuthRoleDelete) this.#roleDeletions.add(entry.index);
  }

  afterEvent(node: SimNode): void {
    const watched = this.#running.get(node)!;
    const { store, backend } = node.member.state;
    if (backend.flushedIndex > node.raft.applied) this.sim.coverage.reach("a part of a batch is flushed");
    const mayBeInPart = store.isWriting || this.#roleDeletions.has(backend.appliedIndex + 1);
    if (mayBeInPart || watched.era !== this.#ledger.era) return;
    const tablesIndex = this.#tablesIndexes[backend.appliedIndex] ?? -1;
    const isDue = store !== watched.store || (watched.wasCompacting && store.pendingCompactions === 0);
    if (!isDue && tablesIndex === watched.tablesIndex) return;
    watched.tablesIndex = tablesIndex;
    if (tablesIndex >= 0) this.#compareTables(node, node.member.state, tablesIndex);
    if (!isDue) return;
    this.#readBack(node);
    watched.wasCompacting = store.pendingCompactions > 0;
    watched.store = store;
  }

  ended(node: SimNode): void {
    this.#running.delete(node);
  }

  verify(): void {
    for (const [node, watched] of this.#running) {
      if (watched.era !== this.#ledger.era) continue;
      watched.store = null;
      this.afterEvent(node);
      const { revision } = node.member.state.store;
      if (revision === this.#ledger.revision) continue;
      const detail = `${node.name} is at revision ${revision} of ${this.#ledger.revision}`;
      this.fail("every member has every revision in the end", detail, "nothing-lost");
    }
  }

  /**
   * Checks a snapshot that a client has saved from this member. The check is skipped after a restore, because the
   * snapshot's Raft index may belong to the earlier cluster.
   */
  compareSnapshot(node: SimNode, saved: AppliedState): void {
    if (this.#ledger.era > 0) return;
    const tablesIndex = this.#tablesIndexes[saved.backend.appliedIndex];
    if (tablesIndex !== undefined) this.#compareTables(node, saved, tablesIndex);
    this.#compareLeases(node, saved);
  }

  /** Checks that a restored state has the leases, users and roles that the members had after the entry `index`. */
  compareLeasesAndUsers(restored: AppliedState, index: number): void {
    const known = this.#ledger.era > 0 ? undefined : this.#tables.get(this.#tablesIndexes[index] ?? -1);
    if (known === undefined) return;
    const [own, expected] = [describeTables(restored), known].map((text) => text.split("\n").slice(1, 5).join("; "));
    this.sim.count("restoredTablesCompared");
    if (own !== expected) this.fail("a restored moment has its leases and users", `has ${own}, expected ${expected}`);
  }

  #operationOf({ type, data }: Entry): RaftOp | null {
    if (type !== EntryType.Normal || data.length === 0) return null;
    this.#request.decode(data, 0, data.length);
    return this.#request.op;
  }

  #committed(node: SimNode, revision: number, events: readonly KeyEvent[]): void {
    const ledger = this.#ledger;
    const index = node.member.state.backend.appliedIndex + 1;
    if (revision === ledger.revision + 1) {
      this.sim.count("revisions");
      ledger.add({ revision, index, atMs: this.sim.time.nowMs, events }, node);
      return;
    }
    const known = ledger.change(revision);
    if (known?.index === index && isSameList(known.events, events, isSameEvent)) return;
    const first = known === undefined ? "none" : `entry ${known.index}: ${describeEvents(known.events)}`;
    const detail = `makes revision ${revision} by entry ${index}: ${describeEvents(events)}; the first was ${first}`;
    this.#differs("an entry has the same effect everywhere", node, detail);
  }

  #compareTables(node: SimNode, state: Tables, tablesIndex: number): void {
    const text = describeTables(state);
    const known = this.#tables.get(tablesIndex) ?? text;
    this.#tables.set(tablesIndex, known);
    if (text === known) return;
    const own = text.split("\n");
    const others = known.split("\n");
    const at = own.findIndex((line, number) => line !== others[number]);
    const detail = `has ${own[at]} after entry ${tablesIndex}, where there was ${others[at]}`;
    this.#differs("leases, users, members, alarms and compactions are equal at equal index", node, detail);
  }

  #readBack(node: SimNode): void {
    const { store } = node.member.state;
    if (store.revision > this.#ledger.revision) {
      this.#differs("revisions come from entries", node, `is at revision ${store.revision}`);
    }
    this.#compareLeases(node, node.member.state);
    try {
      this.#compareKeys(node, store.revision);
      this.#compareKeys(node, store.compactRevision > 0 ? store.compactRevision : Math.ceil(store.revision / 2));
      this.#compareHistory(node);
      this.#compareLiveBytes(node);
      this.sim.count("statesReadBack");
    } catch (error) {
      // Ignore corruption errors: this read has already reported the corruption to the member, like any other read.
      if (!(error instanceof StorageCorruptError)) throw error;
    }
  }

  #compareLeases(node: SimNode, { store, lessor }: Tables): void {
    const keys = this.#ledger.keysAt(store.revision);
    for (const id of lessor.leases()) {
      const own = String([...lessor.keyTexts(id)].sort());
      const expected = String(keys.filter(({ lease }) => lease === id).map(({ key }) => key));
      if (own === expected) continue;
      this.#differs("leases hold the keys that name them", node, `has [${own}] on lease ${id}, expected [${expected}]`);
    }
  }

  #compareKeys(node: SimNode, revision: number): void {
    const { records } = node.member.state.store.range({ ...ALL_KEYS, revision });
    const own = Array.from({ length: records.length }, (_each, at) => keyStateOf(KeyValue.decode(records.toBytes(at))));
    const expected = this.#ledger.keysAt(revision);
    if (isSameList(own, expected, isSameKey)) return;
    const without = (keys: KeyState[], others: KeyState[]): string =>
      describeList(
        keys.filter((key) => !others.some((other) => isSameKey(key, other))),
        describeKey,
      );
    const detail = `has [${without(own, expected)}] at revision ${revision}, expected [${without(expected, own)}]`;
    this.#differs("a database holds the keys that were applied", node, detail);
  }

  #compareLiveBytes(node: SimNode): void {
    const { revision, index } = node.member.state.store;
    let expectedBytes = 0;
    for (const state of this.#ledger.keysAt(revision)) {
      const record = { ...state, key: Buffer.from(state.key, "latin1"), value: Buffer.from(state.value, "latin1") };
      expectedBytes += KeyValue.encode(record).length + RECORD_OVERHEAD_BYTES;
    }
    if (index.liveBytes === expectedBytes) return;
    const detail = `counts ${index.liveBytes} at revision ${revision}, expected ${expectedBytes}`;
    this.#differs("the quota counts the bytes of the live keys", node, detail);
  }

  /** Compares every revision that can still be watched with the reference history. */
  #compareHistory(node: SimNode): void {
    const { store } = node.member.state;
    const first = Math.max(FIRST_REVISION, store.compactRevision);
    const own = historyOf(store, first);
    for (const { revision, events } of this.#ledger.changes()) {
      if (revision < first || revision > store.revision) continue;
      const found = own.get(revision) ?? [];
      if (isSameList(found, events, isSameEvent)) continue;
      const detail = `has ${describeEvents(found)} as revision ${revision}, expected ${describeEvents(events)}`;
      this.#differs("a database holds the history that is not compacted", node, detail);
    }
  }

  #differs(rule: string, node: SimNode, detail: string): never {
    this.fail(rule, `${node.name} ${detail}`);
  }
}

export const ALL_KEYS: Omit<Parameters<Store["range"]>[0], "revision"> = {
  ...RangeRequest.decode(new Uint8Array()),
  key: Uint8Array.of(0),
  rangeEnd: Uint8Array.of(0),
  serializable: true,
};

/** Reads the events of every revision from `first` on. */
export function historyOf(store: Store, first: number): Map<number, KeyEvent[]> {
  const history = new Map<number, KeyEvent[]>();
  store.changesFrom(first, {
    visit: (main, _sub, isTombstone, bytes, start, end) => {
      if (!history.has(main)) history.set(main, []);
      history.get(main)!.push(eventOf(isTombstone, bytes, start, end));
      return true;
    },
  });
  return history;
}

export function eventOf(isTombstone: boolean, bytes: Uint8Array, start: number, end: number): KeyEvent {
  const state = keyStateOf(KeyValue.decode(bytes, start, end));
  return { key: state.key, state: isTombstone ? null : state };
}

/** Formats the replicated state other than keys, with one line for each component. */
function describeTables({ store, lessor, auth, membership, alarms, confState }: Tables): string {
  const sorted = (values: Iterable<unknown>): string => `[${Array.from(values, String).sort().join(" ")}]`;
  const lease = (id: bigint): string => `${id}:${lessor.timeToLive(id)?.grantedTtlSeconds}s`;
  const user = (name: string): string =>
    `${name}:${textOf(auth.passwordHashOf(name) ?? new Uint8Array())}:${sorted(auth.rolesOf(name) ?? [])}`;
  const role = (name: string): string =>
    name + sorted(auth.permissionsOfRole(name)!.map((it) => `${it.permType}:${textOf(it.key)}:${textOf(it.rangeEnd)}`));
  const members = membership
    .members()
    .map((it) => `${it.id}:${it.name}:${it.isLearner}:${it.peerUrls}:${it.clientUrls}`);
  return [
    `compacted revision ${store.compactRevision}`,
    `leases ${sorted(lessor.leases().map(lease))}`,
    `auth ${auth.isEnabled ? "on" : "off"} at revision ${auth.revision}`,
    `users ${sorted(Array.from(auth.users(), user))}`,
    `roles ${sorted(Array.from(auth.roles(), role))}`,
    `members ${sorted(members)}, removed ${sorted(membership.removedIds())}`,
    `voters ${sorted(confState.voters)}, learners ${sorted(confState.learners)}`,
    `cluster version ${membership.clusterVersion}, downgrade to ${membership.downgradeTarget}`,
    `alarms ${sorted(alarms.list(AlarmType.NONE).map((it) => `${it.memberId}:${it.alarm}`))}`,
  ].join("\n");
}
