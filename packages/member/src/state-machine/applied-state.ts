/**
 * The replicated state on top of one database: keys, leases, members, users and permissions, alarms, and the current
 * Raft configuration. Startup and snapshot installation build it with the same code, so neither can miss something that
 * is derived from the database. The database also records its format version ({@link StorageVersion}).
 */

import { AuthStore, type AuthTable } from "@quorate/auth";
import { checkLeaseTable, Lessor } from "@quorate/lease";
import {
  compareVersions,
  correctingRows,
  type MemberList,
  Membership,
  parseVersion,
  rolesText,
  VERSIONS,
  type Version,
} from "@quorate/membership";
import {
  Backend,
  type CheckpointReader,
  type IndexRestore,
  rowKeyOfName,
  type Storage,
  Store,
  type StoreOpening,
  type Table,
  type TableChange,
} from "@quorate/mvcc";
import { type Log, NO_BYTES } from "@quorate/platform";
import { type ConfState, EMPTY_CONF_STATE } from "@quorate/raft";
import type { MemberOptions } from "../member-options.ts";
import { Alarms } from "./alarms.ts";

export type AppliedStateOptions = Pick<
  MemberOptions,
  "clock" | "electionTicks" | "heartbeatMs" | "leaseCheckpointMs" | "log" | "recordMemory"
> & {
  readonly clusterId: bigint;
};

export const CONF_STATE_KEY: Uint8Array = Buffer.from("confState");

export class AppliedState {
  readonly backend: Backend;
  readonly storageVersion: StorageVersion;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly auth: AuthStore;
  readonly lessor: Lessor;
  /** The progress of {@link load}. */
  readonly opening: Omit<StoreOpening<Store>, "step">;
  /** The Raft configuration at the applied index; empty before the first change is applied. Set by the applier. */
  confState: ConfState;
  /** No configuration change was applied after this index. It may be later than the last change. Set by the applier. */
  confIndex: number;
  /** Called for each applied request that has changed table rows. `timeMs` is 0 unless the request carries its time. */
  rowListener: ((index: number, timeMs: number, hasRevision: boolean, rows: readonly TableChange[]) => void) | null =
    null;
  readonly #opening: StoreOpening<Store>;
  #hasLoadedLeases = false;

  /**
   * Loads the whole state from `storage` synchronously. `checkpoint` is a saved copy of the key index; if it matches
   * the database, only the keys written after it are read.
   */
  static open(storage: Storage, options: AppliedStateOptions, checkpoint?: CheckpointReader): AppliedState {
    const state = new AppliedState(storage, options, checkpoint);
    state.loadRest();
    return state;
  }

  /** The keys and leases are usable once {@link load} has completed. See StoreOptions for `checkpoint` and `restore`. */
  constructor(storage: Storage, options: AppliedStateOptions, checkpoint?: CheckpointReader, restore?: IndexRestore) {
    const { clusterId, heartbeatMs, electionTicks, clock, log } = options;
    const backend = new Backend({ storage, ...options.recordMemory });
    this.backend = backend;
    this.storageVersion = new StorageVersion(backend);
    this.membership = new Membership(clusterId, {
      put: (table: Table, key: Uint8Array, value: Uint8Array | null) => backend.put(table, key, value),
      scan: (table: Table, visit: (key: Uint8Array, value: Uint8Array) => void) => storage.scan(table, visit),
    });
    this.membership.load();
    this.alarms = new Alarms({ put: (key, value) => backend.put("alarm", key, value) });
    this.alarms.load((visit) => storage.scan("alarm", visit));
    this.auth = new AuthStore({
      put: (table: AuthTable, key: Uint8Array, value: Uint8Array | null) =>
        backend.put(table, rowKeyOfName(key), value),
      scan: (table: AuthTable, visit: (key: Uint8Array, value: Uint8Array) => void) => storage.scan(table, visit),
    });
    this.lessor = new Lessor({
      clock,
      table: { put: (key, value) => backend.put("lease", key, value) },
      minTtlSeconds: Math.ceil((Math.floor((3 * electionTicks) / 2) * heartbeatMs) / 1000),
      expiryRetryMs: 5000 + 2 * electionTicks * heartbeatMs,
      ...(options.leaseCheckpointMs === null ? {} : { checkpointIntervalMs: options.leaseCheckpointMs }),
    });
    this.confState = confStateIn(storage) ?? EMPTY_CONF_STATE;
    this.confIndex = backend.appliedIndex;
    this.#opening = Store.startOpening({ backend, leases: this.lessor, log, checkpoint, restore });
    this.opening = this.#opening;
  }

  /**
   * Loads the next `budgetRecords` records, so that other work can run between two calls. The first call also loads all
   * leases. Returns false when the state is complete. Throws LeaseRecordCorruptError, or like StoreOpening.step.
   */
  load(budgetRecords: number): boolean {
    if (!this.#hasLoadedLeases) this.#loadLeases();
    return this.#opening.step(budgetRecords);
  }

  #loadLeases(): void {
    this.lessor.load((visit) => this.backend.storage.scan("lease", visit));
    this.#hasLoadedLeases = true;
  }

  /** Completes {@link load} in one call. */
  loadRest(): void {
    while (this.load(Number.MAX_SAFE_INTEGER)) {
      // Each call loads more, and returns false when the state is complete.
    }
  }

  /** Returns the memory that the leases will take, in bytes, without loading them. Throws LeaseRecordCorruptError. */
  checkLeases(): number {
    return checkLeaseTable((visit) => this.backend.storage.scan("lease", visit));
  }

  /** Leaves the memory of the keys and leases to the garbage collector. Neither may be used afterwards. */
  release(): void {
    this.store.index.release();
    this.lessor.clear();
  }

  get store(): Store {
    return this.opening.store;
  }
}

const STORAGE_VERSION_KEY: Uint8Array = Buffer.from("storageVersion");
/** The version of a database that has applied entries but stores no version. */
const UNSTATED = "3.5.0";
/** The oldest supported storage version. Neither Quorate nor etcd 3.7 knows older formats. */
const OLDEST = parseVersion("3.5.0")!;
const NEWEST = parseVersion(VERSIONS.cluster)!;

/**
 * The etcd version whose format the database has. It is stored in the table "meta" under etcd's key, so snapshots
 * include it. It follows the cluster version: up when all members are upgraded, and down during a downgrade, so that
 * the older version's tools can read our snapshots. From 3.5 to 3.7 nothing else in the tables changes, and only
 * Quorate reads our WAL, so a version change never has to wait.
 *
 *   none (nothing applied yet) ──▶ 3.5.0 (nothing stored) ──▶ the cluster version
 *
 * The value is local and not replicated, so {@link follow} may only be called between entries.
 */
class StorageVersion {
  readonly #backend: Backend;
  #stored: string | null;

  constructor(backend: Backend) {
    this.#backend = backend;
    const stored = backend.storage.get("meta", STORAGE_VERSION_KEY);
    this.#stored = stored === undefined || stored.length === 0 ? null : Buffer.from(stored).toString();
  }

  /** The storage version as "major.minor.0"; null before any entry was applied. */
  get text(): string | null {
    return this.#stored ?? (this.#backend.appliedTerm > 0 ? UNSTATED : null);
  }

  /** False if this server does not support the database's format. */
  get isSupported(): boolean {
    return this.#stored === null || isBetween(parseVersion(this.#stored));
  }

  /** An error message that explains why the database is not supported. */
  get unsupportedReason(): string {
    return `the database has storage version ${this.text}, this server supports versions up to ${VERSIONS.cluster}`;
  }

  /**
   * Sets the storage version to the cluster version, if this server supports both versions. Returns true if the storage
   * version changed and must be flushed.
   */
  follow(clusterVersion: string, log: Log): boolean {
    // The oldest version is stored too, also for a cluster of 3.4. Otherwise snapshots and exports would be marked with
    // the newest one, and a member that took them could never be upgraded to etcd 3.6.
    const wanted = clusterVersion === "3.4.0" ? UNSTATED : clusterVersion;
    if (this.text === null || this.#stored === wanted || !isBetween(parseVersion(wanted))) return false;
    const backend = this.#backend;
    this.#stored = wanted;
    backend.put("meta", STORAGE_VERSION_KEY, Buffer.from(wanted));
    backend.applied(backend.appliedIndex, backend.appliedTerm);
    log.info("updated storage version", { "new-storage-version": wanted });
    return true;
  }
}

function isBetween(version: Version | null): boolean {
  return version !== null && compareVersions(version, OLDEST) >= 0 && compareVersions(version, NEWEST) <= 0;
}

/**
 * Serializes a Raft configuration in etcd's JSON format, as stored in the table `meta` and in snapshot markers.
 *
 * IDs are unquoted decimals. Empty lists are omitted, but auto_leave never is.
 */
export function confStateJson(state: ConfState): string {
  const list = (name: string, ids: readonly bigint[]): string =>
    ids.length === 0 ? "" : `"${name}":[${ids.join(",")}],`;
  return (
    `{${list("voters", state.voters)}${list("learners", state.learners)}` +
    `${list("voters_outgoing", state.votersOutgoing)}${list("learners_next", state.learnersNext)}"auto_leave":${state.autoLeave}}`
  );
}

/** Parses the output of {@link confStateJson}. Throws SyntaxError for malformed text. */
export function parseConfState(text: string): ConfState {
  // Every number is an ID and may exceed 2^53, so quote them all and parse them as bigints.
  const parsed = JSON.parse(text.replace(/\d+/g, '"$&"')) as Partial<Record<string, string[]>> & {
    auto_leave?: boolean;
  };
  const ids = (name: string): bigint[] => (parsed[name] ?? []).map(BigInt);
  return {
    voters: ids("voters"),
    learners: ids("learners"),
    votersOutgoing: ids("voters_outgoing"),
    learnersNext: ids("learners_next"),
    autoLeave: parsed.auto_leave === true,
  };
}

/** Loads the membership from a database, read-only. Throws like `Membership.load`. */
export function membershipIn(storage: Pick<Storage, "scan">): Membership {
  const membership = new Membership(0n, { put: () => {}, scan: (table, visit) => storage.scan(table, visit) });
  membership.load();
  return membership;
}

/** Returns the Raft configuration that a database has stored, or null. Throws SyntaxError. */
export function confStateIn(storage: Pick<Storage, "get">): ConfState | null {
  const stored = storage.get("meta", CONF_STATE_KEY);
  return stored === undefined ? null : parseConfState(Buffer.from(stored).toString());
}

const TERM_KEY: Uint8Array = Buffer.from("term");

/**
 * Returns the term of the last entry that a database of etcd has applied, or 0 if it is not known. etcd 3.4 stores none,
 * and never updates one that it finds, as in a snapshot from a newer member.
 */
export function termIn(storage: Pick<Storage, "get" | "scan">): number {
  const stored = storage.get("meta", TERM_KEY);
  if (stored?.length !== 8 || membershipIn(storage).clusterVersion === "3.4.0") return 0;
  return Number(Buffer.from(stored).readBigUInt64BE());
}

/**
 * Returns the rows that correct a database of etcd: its members, its Raft configuration, and the term of its last
 * applied entry. All three are read at every start. Returns none if they are right.
 */
export function correctionsOf(storage: Storage, list: MemberList, confState: ConfState, term: number): TableChange[] {
  const rows: TableChange[] = correctingRows(membershipIn(storage).list(), list);
  if (rolesText(confStateIn(storage) ?? EMPTY_CONF_STATE) !== rolesText(confState)) {
    rows.push({ table: "meta", key: CONF_STATE_KEY, value: Buffer.from(confStateJson(confState)) });
  }
  const value = Buffer.alloc(8);
  value.writeBigUInt64BE(BigInt(term));
  if (term > 0 && !value.equals(storage.get("meta", TERM_KEY) ?? NO_BYTES)) {
    rows.push({ table: "meta", key: TERM_KEY, value });
  }
  return rows;
}
