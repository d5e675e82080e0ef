/**
 * Everything that entries are applied to, over one database: keys, leases, members, users and permissions, alarms and the
 * configuration in force. A start and the installation of a snapshot build it by the same code, so that neither can forget
 * something that is derived from the database. The database also says which version's format it has ({@link StorageVersion}).
 */

import { AuthStore, type AuthTable } from "@quorate/auth";
import { Lessor } from "@quorate/lease";
import { compareVersions, Membership, parseVersion, VERSIONS, type Version } from "@quorate/membership";
import {
  Backend,
  type CheckpointReader,
  rowKeyOfName,
  type Storage,
  Store,
  type StoreOpening,
  type Table,
} from "@quorate/mvcc";
import type { Log } from "@quorate/platform";
import { type ConfState, EMPTY_CONF_STATE } from "@quorate/raft";
import type { MemberOptions } from "../member-options.ts";
import { Alarms } from "./alarms.ts";

export type AppliedStateOptions = Pick<
  MemberOptions,
  "clock" | "electionTicks" | "heartbeatMs" | "leaseCheckpointMs" | "log" | "recordMemory"
> & { readonly clusterId: bigint };

export const CONF_STATE_KEY: Uint8Array = Buffer.from("confState");

export class AppliedState {
  readonly backend: Backend;
  readonly storageVersion: StorageVersion;
  readonly membership: Membership;
  readonly alarms: Alarms;
  readonly auth: AuthStore;
  readonly lessor: Lessor;
  /** Reads the keys, one step at a time, while other work goes on. */
  readonly opening: StoreOpening;
  /** The configuration in force at the applied index; empty before the first change was applied. The applier sets it. */
  confState: ConfState;

  /** Reads everything in `storage` at once. With a fitting checkpoint of the key index only newer keys are read. */
  static open(storage: Storage, options: AppliedStateOptions, checkpoint?: CheckpointReader): AppliedState {
    const state = new AppliedState(storage, options, checkpoint);
    while (state.opening.step(Number.MAX_SAFE_INTEGER)) {
      // Until everything is read.
    }
    return state;
  }

  /** Can be used once {@link opening} has come to its end. */
  constructor(storage: Storage, options: AppliedStateOptions, checkpoint?: CheckpointReader) {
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
    this.lessor.load((visit) => storage.scan("lease", visit));
    const stored = storage.get("meta", CONF_STATE_KEY);
    this.confState = stored === undefined ? EMPTY_CONF_STATE : parseConfState(Buffer.from(stored).toString());
    this.opening = Store.startOpening({
      backend,
      leases: this.lessor,
      log,
      ...(checkpoint === undefined ? {} : { checkpoint }),
    });
  }

  get store(): Store {
    return this.opening.store;
  }
}

const STORAGE_VERSION_KEY: Uint8Array = Buffer.from("storageVersion");
/** The version of a database that has applied entries but stores no version. */
const UNSTATED = "3.5.0";
/** Older formats are unknown here and to etcd 3.7. */
const OLDEST = parseVersion("3.5.0")!;
const NEWEST = parseVersion(VERSIONS.cluster)!;

/**
 * The etcd version whose format the database has. It is stored in the table "meta" under etcd's key, and so travels in snapshots.
 * It follows the version that the cluster runs at: up when all members are newer, down during a downgrade, so that the older
 * version's tools can read our snapshots. From 3.5 to 3.7 nothing else in the tables changes, and only our own servers read our
 * log, so a change of version never has to wait.
 *
 *   none (nothing applied yet) ──▶ 3.5.0 (nothing stored) ──▶ the version that the cluster runs at
 *
 * The value is this member's own and not replicated, so {@link follow} may only be called between entries.
 */
class StorageVersion {
  readonly #backend: Backend;
  #stored: string | null;

  constructor(backend: Backend) {
    this.#backend = backend;
    const stored = backend.storage.get("meta", STORAGE_VERSION_KEY);
    this.#stored = stored === undefined || stored.length === 0 ? null : Buffer.from(stored).toString();
  }

  /** "major.minor.0"; null before anything was applied. */
  get text(): string | null {
    return this.#stored ?? (this.#backend.appliedTerm > 0 ? UNSTATED : null);
  }

  /** False if this server can't work with the database. */
  get isSupported(): boolean {
    return this.#stored === null || isBetween(parseVersion(this.#stored));
  }

  /** Tells an operator why the database is not supported. */
  get unsupportedReason(): string {
    return `the database has storage version ${this.text}, this server supports versions up to ${VERSIONS.cluster}`;
  }

  /** Changes to the cluster's version if both formats are known. Returns true if there is something to flush. */
  follow(clusterVersion: string, log: Log): boolean {
    const { text } = this;
    const wanted = parseVersion(clusterVersion);
    if (text === null || text === clusterVersion || !isBetween(wanted)) return false;
    const backend = this.#backend;
    this.#stored = clusterVersion;
    backend.put("meta", STORAGE_VERSION_KEY, Buffer.from(clusterVersion));
    backend.applied(backend.appliedIndex, backend.appliedTerm);
    log.info("updated storage version", { "new-storage-version": clusterVersion });
    return true;
  }
}

function isBetween(version: Version | null): boolean {
  return version !== null && compareVersions(version, OLDEST) >= 0 && compareVersions(version, NEWEST) <= 0;
}

/**
 * Raft's configuration in etcd's JSON form, as the table `meta` and the marks in the log have it.
 *
 * Writes ids as bare decimals and leaves out empty lists, but never auto_leave.
 */
export function confStateJson(state: ConfState): string {
  const list = (name: string, ids: readonly bigint[]): string =>
    ids.length === 0 ? "" : `"${name}":[${ids.join(",")}],`;
  return (
    `{${list("voters", state.voters)}${list("learners", state.learners)}` +
    `${list("voters_outgoing", state.votersOutgoing)}${list("learners_next", state.learnersNext)}"auto_leave":${state.autoLeave}}`
  );
}

/** Throws SyntaxError for a text that {@link confStateJson} can't have written. */
export function parseConfState(text: string): ConfState {
  // Every number in it is an id, and an id may be above 2^53: quote them all, then read them exactly.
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
