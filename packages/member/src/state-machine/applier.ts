/**
 * Applies committed entries to the replicated state, in order and exactly once. All members must reach the same state,
 * so the result depends only on the state and the entry: not on the clock, the configuration, the disk size, or whether
 * a client is still waiting. Callers get the result afterwards.
 *
 *   entry ─▶ decode ─▶ alarms ─▶ authorize ─▶ operation ─▶ revision metadata ─▶ backend.applied(index, term) ─▶ result to the caller
 *
 * An entry that touches very many keys is applied in time slices: `apply` returns false, and `resume` continues in
 * later turns. Until it is complete, the next entry waits and no reader sees any of its changes.
 *
 * Invariants:
 * - every entry, successful or not, finishes with `backend.applied`, which saves the applied index in the same
 *   transaction as the entry's effects. Otherwise a crash could cause an entry to be applied twice or skipped;
 * - an operation either changes nothing and reports an API error, or takes effect completely. Any other exception is a
 *   bug and crashes the process, because half a transaction must not be served.
 */
import {
  AlarmAction,
  AlarmType,
  DeleteRangeView,
  decodeTxnRequest,
  type ErrorKind,
  PutView,
  RaftOp,
  RaftRequestView,
  RequestRejection,
} from "@quorate/api";
import {
  AlarmRequest,
  ClusterMemberAttrSetRequest,
  ClusterVersionSetRequest,
  CompactionRequest,
  DowngradeInfoSetRequest,
  LeaseCheckpointRequest,
  LeaseGrantRequest,
  LeaseRevokeRequest,
} from "@quorate/api/messages";
import { Access, type Identity } from "@quorate/auth";
import { compareVersions, decodeChange, type MembershipChange, parseVersion } from "@quorate/membership";
import {
  type DeleteRangeInput,
  isShortTxn,
  isSingleKey,
  LONG_VALUE_BYTES,
  type PutInput,
  type TxnInput,
  txnCost,
} from "@quorate/mvcc";
import { assert, holderName, type SlicedWork, type WorkBudget } from "@quorate/platform";
import { latin1Text } from "@quorate/platform/bytes";
import { type ConfChange, type ConfState, decodeConfChange, type Entry, EntryType, NO_NODE } from "@quorate/raft";
import type { MemberCounters } from "../counters/member-counters.ts";
import { originOfRequest } from "./alarms.ts";
import { type AppliedState, CONF_STATE_KEY, confStateJson } from "./applied-state.ts";
import { ApplyResult } from "./apply-result.ts";
import { AuthApplier, type AuthApplierCallbacks } from "./auth-applier.ts";
import { checkDelete, checkLease, checkPut, checkTxn } from "./key-permissions.ts";
import { RevisionMetadataRecorder } from "./revision-metadata-recorder.ts";

export interface ApplierCallbacks extends AuthApplierCallbacks {
  /** True if this member has proposed the entry. Only then does its result have ranges and previous values. */
  isOwn(idHigh: number): boolean;
  /**
   * Called after an entry is applied. The request ID identifies the entry's proposal. `outcome` is valid only during
   * this call.
   */
  entryApplied(idHigh: number, idLow: number, outcome: ApplyResult): void;
  /** Applies a configuration change to Raft. A change with node ID 0 is a no-op. */
  applyConfChange(change: ConfChange): ConfState;
  /** Called after a membership change is applied. */
  membershipChanged(change: MembershipChange): void;
  /** Called when an entry has set the cluster version. */
  clusterVersionSet(version: string): void;
  /** Called when the first entry of a leader's term is applied. */
  termBegan(term: number): void;
  /** Called when an entry has a nonce for the cluster's history, which is no part of the replicated state. */
  historyNonceCommitted?(nonce: bigint): void;
}

type AppliedCounters = Pick<MemberCounters, "applied" | "leasesGranted" | "leasesRevoked" | "leaseTtlSeconds">;

/** The first cluster version at which a lease's record persists its remaining TTL. */
const CHECKPOINTS_PERSIST_FROM = parseVersion("3.6.0")!;

/** A lease with at most this many keys is revoked within one event-loop turn. */
const REVOKED_PER_TURN_MAX = 256;
/**
 * The cost of deleting one key of a revoked lease, counted against the work allowed per event-loop turn. Finding,
 * deleting and detaching such a key takes twice as long as deleting a key in a range.
 */
const REVOKED_KEY_COST = 2;

export class Applier {
  readonly #state: AppliedState;
  /** The maximum number of learners in the cluster. Must be the same on every member. */
  readonly #maxLearners: number;
  readonly #callbacks: ApplierCallbacks;
  readonly #budget: WorkBudget;
  /** The remaining work of a partially applied entry; null if there is none. */
  #work: SlicedWork<void> | null = null;
  #entry: Entry | null = null;
  readonly #request = new RaftRequestView();
  readonly #put = new PutView();
  readonly #delete = new DeleteRangeView();
  readonly #outcome = new ApplyResult();
  readonly #auth: AuthApplier;
  readonly #metadataRecorder: RevisionMetadataRecorder;
  /** The store's revision before the entry that is being applied. */
  #revision = 0;
  readonly #counters: AppliedCounters;
  #term: number;

  /**
   * `term` is the term of the last applied entry, or 0 if unknown. `budget` limits the work of one call; the caller
   * sets it above zero before each {@link apply} and {@link resume}.
   */
  constructor(
    state: AppliedState,
    maxLearners: number,
    term: number,
    budget: WorkBudget,
    counters: AppliedCounters,
    callbacks: ApplierCallbacks,
  ) {
    this.#state = state;
    this.#counters = counters;
    this.#budget = budget;
    this.#maxLearners = maxLearners;
    this.#term = term;
    this.#callbacks = callbacks;
    this.#auth = new AuthApplier(state.auth, callbacks);
    this.#metadataRecorder = new RevisionMetadataRecorder(state.backend.revisionMetadata);
  }

  /** The term of the last applied entry, for response headers; 0 if none was applied since the start. */
  get term(): number {
    return this.#term;
  }

  /**
   * True while an entry is partially applied. Until {@link resume} completes it, nothing else may change or flush the
   * state.
   */
  get isInProgress(): boolean {
    return this.#work !== null;
  }

  /**
   * Applies an entry. Returns false if the entry is only partly applied, because the work allowed in this event-loop
   * turn ran out; {@link resume} then continues it.
   */
  apply(entry: Entry): boolean {
    assert(this.#work === null, "entries are applied one after the other");
    if (entry.type === EntryType.ConfChange) {
      this.#applyConfChange(entry);
      return true;
    }
    assert(entry.type === EntryType.Normal, "only changes of one member at a time are ever proposed");
    if (entry.data.length === 0) {
      this.#term = entry.term;
      this.#state.backend.applied(entry.index, entry.term);
      this.#callbacks.termBegan(entry.term);
      return true;
    }
    const request = this.#request;
    request.decode(entry.data, 0, entry.data.length);
    const outcome = this.#outcome;
    outcome.reset();
    this.#revision = this.#state.store.revision;
    try {
      outcome.error = this.#alarmError();
      if (outcome.error === null) this.#work = this.#operate(entry.index);
    } catch (error) {
      outcome.error = errorKindOf(error);
    }
    if (this.#work !== null) {
      this.#entry = entry;
      return this.resume();
    }
    this.#finish(entry);
    return true;
  }

  /** Continues the partially applied entry. Returns false if work remains. */
  resume(): boolean {
    try {
      if (this.#work!.next().done !== true) return false;
    } catch (error) {
      this.#outcome.error = errorKindOf(error);
    }
    const entry = this.#entry!;
    this.#work = null;
    this.#entry = null;
    this.#finish(entry);
    return true;
  }

  #finish({ index, term }: Entry): void {
    const { store, backend, auth } = this.#state;
    const { names, permissions, error } = this.#outcome;
    // For the counters, a request to compact an already compacted revision is a success, although it returns an
    // error.
    this.#counters.applied.count(this.#request.op, error === null || error === "Compacted");
    this.#term = term;
    this.#outcome.revision = store.revision;
    if (store.revision > this.#revision) this.#metadataRecorder.stamp(store.revision, this.#request);
    // Subtract this entry's extra costs from the work allowed in this event-loop turn. The costs are:
    // - the users, roles and permissions that the entry listed (requests to list them go through Raft too);
    // - combining the permissions of a user's roles, which any entry might trigger;
    // - the bytes that the entry's writes read and copied.
    this.#budget.left -= names.length + permissions.length + auth.takeSteps() + store.takeCopied();
    const { rowListener } = this.#state;
    const rows = rowListener && backend.openChanges();
    if (rows !== null) rowListener!(index, this.#request.timeMs, store.revision > this.#revision, rows);
    backend.applied(index, term);
    this.#callbacks.entryApplied(this.#request.idHigh, this.#request.idLow, this.#outcome);
  }

  /** Returns the error with which an active alarm rejects this operation, or null. */
  #alarmError(): ErrorKind | null {
    const { alarms } = this.#state;
    const { op } = this.#request;
    if (alarms.isRaised(AlarmType.CORRUPT) && isRejectedWhenCorrupt(op)) return "Corrupt";
    return alarms.isRaised(AlarmType.NOSPACE) && needsSpace(this.#request) ? "NoSpace" : null;
  }

  /**
   * Executes the entry's operation and returns null. If the operation may take longer than one event-loop turn, it is
   * not executed here but returned as a task, which the caller runs in steps.
   */
  #operate(index: number): SlicedWork<void> | null {
    const { buffer, start, end, op } = this.#request;
    switch (op) {
      case RaftOp.Put:
        return this.#applyPut(buffer, start, end);
      case RaftOp.DeleteRange:
        return this.#applyDeleteRange(buffer, start, end);
      case RaftOp.Txn: {
        const { txn } = decodeTxnRequest(buffer, start, end);
        if (this.#isAuthEnabled && this.#isRejected(checkTxn(this.#state, this.#caller, txn))) return null;
        if (!isShortTxn(txn)) return this.#applyLongTxn(txn);
        this.#outcome.txn = this.#state.store.txn(txn, this.#responds);
        return null;
      }
      case RaftOp.Compaction:
        this.#state.store.compact(CompactionRequest.decode(buffer, start, end).revision);
        return null;
      case RaftOp.LeaseGrant:
        this.#applyGrant(buffer, start, end);
        return null;
      case RaftOp.LeaseRevoke:
        return this.#applyRevoke(LeaseRevokeRequest.decode(buffer, start, end).ID);
      case RaftOp.Alarm:
        this.#applyAlarm(buffer, start, end);
        return null;
      case RaftOp.LeaseCheckpoint:
        this.#applyCheckpoints(buffer, start, end);
        return null;
      case RaftOp.ClusterVersionSet: {
        const { ver } = ClusterVersionSetRequest.decode(buffer, start, end);
        this.#state.membership.setClusterVersion(ver);
        this.#callbacks.clusterVersionSet(ver);
        return null;
      }
      case RaftOp.DowngradeInfoSet: {
        const { enabled, ver } = DowngradeInfoSetRequest.decode(buffer, start, end);
        this.#state.membership.setDowngradeTarget(enabled ? ver : null);
        return null;
      }
      case RaftOp.ClusterMemberAttrSet: {
        const { memberID, memberAttributes, historyNonce } = ClusterMemberAttrSetRequest.decode(buffer, start, end);
        const { name = "", clientUrls = [] } = memberAttributes ?? {};
        this.#state.membership.setAttributes(memberID, name, clientUrls);
        if (historyNonce !== 0n) this.#callbacks.historyNonceCommitted?.(historyNonce);
        return null;
      }
      case RaftOp.AuthRoleDelete:
        return this.#auth.deleteRole(this.#request, this.#outcome, this.#budget);
      case RaftOp.Range:
      case RaftOp.DowngradeVersionTest:
        // These operations change no state. A range in the Raft log is served by the member that proposed it, and the
        // downgrade version test has no effect.
        return null;
      default:
        if (this.#auth.apply(this.#request, index, this.#outcome)) return null;
        // Crash on an unknown operation. Other members may know the operation, so skipping it would make this member's
        // state diverge.
        assert(false, "every operation in the log is known");
    }
  }

  /** True if authentication is enabled, so that the caller's permissions must be checked. */
  get #isAuthEnabled(): boolean {
    return this.#state.auth.isEnabled;
  }

  get #responds(): boolean {
    return this.#callbacks.isOwn(this.#request.idHigh);
  }

  get #caller(): Identity {
    return this.#auth.callerOf(this.#request);
  }

  /** The entry's client. Null for an anonymous one of etcd or an earlier release, which record no address for a grant. */
  get #holder(): string | null {
    const { buffer, addressStart, addressEnd } = this.#request;
    const { user } = this.#caller;
    const address = latin1Text(buffer.subarray(addressStart, addressEnd));
    return user === "" && address === "" ? null : holderName({ user, address });
  }

  #isRejected(rejection: ErrorKind | null): boolean {
    this.#outcome.error = rejection;
    return rejection !== null;
  }

  /** Applies a put request. Hot path: this method allocates nothing for a plain put. */
  #applyPut(buffer: Uint8Array, start: number, end: number): SlicedWork<void> | null {
    const { store, lessor } = this.#state;
    const put = this.#put;
    put.decode(buffer, start, end);
    if (this.#isAuthEnabled && this.#isRejected(checkPut(this.#state, this.#caller, put))) return null;
    const isLong = put.valueEnd - put.valueStart > LONG_VALUE_BYTES;
    if (isLong || put.prevKv || put.ignoreValue || put.ignoreLease) {
      const request = {
        key: buffer.subarray(put.keyStart, put.keyEnd),
        value: buffer.subarray(put.valueStart, put.valueEnd),
        lease: put.lease,
        prevKv: put.prevKv,
        ignoreValue: put.ignoreValue,
        ignoreLease: put.ignoreLease,
      };
      if (isLong || put.ignoreValue) return this.#applyLongPut(request);
      this.#outcome.put = store.put(request, this.#responds);
      return null;
    }
    if (put.lease !== 0n && !lessor.exists(put.lease)) {
      this.#outcome.error = "LeaseNotFound";
      return null;
    }
    const write = store.begin();
    write.put(buffer, put.keyStart, put.keyEnd, buffer, put.valueStart, put.valueEnd, put.lease);
    write.commit();
    return null;
  }

  *#applyLongPut(request: PutInput): SlicedWork<void> {
    this.#outcome.put = yield* this.#state.store.putIncrementally(request, this.#responds, this.#budget);
  }

  #applyDeleteRange(buffer: Uint8Array, start: number, end: number): SlicedWork<void> | null {
    const view = this.#delete;
    view.decode(buffer, start, end);
    if (this.#isAuthEnabled && this.#isRejected(checkDelete(this.#state, this.#caller, view))) return null;
    const request = {
      key: buffer.subarray(view.keyStart, view.keyEnd),
      rangeEnd: buffer.subarray(view.rangeEndStart, view.rangeEndEnd),
      prevKv: view.prevKv,
    };
    if (!isSingleKey(request.rangeEnd)) return this.#applyLongDelete(request);
    this.#outcome.deleteRange = this.#state.store.deleteRange(request, this.#responds);
    return null;
  }

  *#applyLongDelete(request: DeleteRangeInput): SlicedWork<void> {
    this.#outcome.deleteRange = yield* this.#state.store.deleteRangeIncrementally(
      request,
      this.#responds,
      this.#budget,
    );
  }

  *#applyLongTxn(txn: TxnInput): SlicedWork<void> {
    this.#outcome.txn = yield* this.#state.store.txnIncrementally(txn, this.#responds, this.#budget);
  }

  #applyGrant(buffer: Uint8Array, start: number, end: number): void {
    const { ID, TTL } = LeaseGrantRequest.decode(buffer, start, end);
    this.#outcome.leaseId = ID;
    const ttlSeconds = this.#state.lessor.grant(ID, TTL, this.#holder);
    this.#outcome.leaseTtlSeconds = ttlSeconds;
    this.#counters.leasesGranted++;
    this.#counters.leaseTtlSeconds.observe(ttlSeconds);
  }

  /** Deletes the lease and its keys in one revision; without keys the revision does not change. */
  #applyRevoke(id: bigint): SlicedWork<void> | null {
    if (this.#isAuthEnabled && this.#isRejected(checkLease(this.#state, this.#caller, id, Access.Write))) return null;
    const { lessor, store } = this.#state;
    if (lessor.keyCount(id) > REVOKED_PER_TURN_MAX) return this.#revokeLong(id);
    const keys = lessor.revoke(id);
    this.#counters.leasesRevoked++;
    if (keys.length === 0) return null;
    const write = store.begin();
    for (const key of keys) write.delete(key, 0, key.length, id);
    write.commit();
    return null;
  }

  /**
   * Revokes a lease with many keys, in steps over several event-loop turns. The lease is removed after its keys, so
   * that no reader sees keys of a lease that does not exist.
   */
  *#revokeLong(id: bigint): SlicedWork<void> {
    const { lessor, store } = this.#state;
    const budget = this.#budget;
    const write = store.begin();
    for (const text of lessor.keyTexts(id)) {
      if (budget.left <= 0) yield;
      const key = Buffer.from(text, "latin1");
      write.delete(key, 0, key.length, id);
      budget.left -= REVOKED_KEY_COST;
    }
    write.commit();
    lessor.revoke(id);
    this.#counters.leasesRevoked++;
  }

  #applyAlarm(buffer: Uint8Array, start: number, end: number): void {
    const { action, memberID, alarm } = AlarmRequest.decode(buffer, start, end);
    const { alarms } = this.#state;
    switch (action) {
      case AlarmAction.GET:
        this.#outcome.alarms = alarms.list(alarm);
        return;
      case AlarmAction.ACTIVATE:
        if (alarm === AlarmType.NONE) return;
        this.#outcome.alarms = [alarms.activate({ memberId: memberID, alarm }, originOfRequest(buffer, start, end))];
        return;
      case AlarmAction.DEACTIVATE: {
        const cleared = alarms.deactivate({ memberId: memberID, alarm });
        if (cleared !== null) this.#outcome.alarms = [cleared];
        return;
      }
      default:
    }
  }

  #applyCheckpoints(buffer: Uint8Array, start: number, end: number): void {
    const { lessor, membership } = this.#state;
    const persist = persistsCheckpoints(membership.clusterVersion);
    for (const { ID, remainingTTL } of LeaseCheckpointRequest.decode(buffer, start, end).checkpoints) {
      lessor.checkpoint(ID, remainingTTL, persist);
    }
  }

  /**
   * Applies a configuration change. All members reject an invalid change in the same way. They then pass Raft a no-op
   * change, because Raft expects every committed change to be applied.
   */
  #applyConfChange(entry: Entry): void {
    const { membership, backend, store } = this.#state;
    this.#term = entry.term;
    const wire = decodeConfChange(entry.data);
    const change = decodeChange(wire);
    const rejection = membership.validate(change, this.#maxLearners);
    if (rejection === null) membership.apply(change);
    const confState = this.#callbacks.applyConfChange(rejection === null ? wire : { ...wire, nodeId: NO_NODE });
    this.#state.confState = confState;
    this.#state.confIndex = entry.index;
    backend.put("meta", CONF_STATE_KEY, Buffer.from(confStateJson(confState)));
    backend.applied(entry.index, entry.term);
    if (rejection === null) this.#callbacks.membershipChanged(change);
    const outcome = this.#outcome;
    outcome.reset();
    outcome.error = rejection;
    outcome.revision = store.revision;
    this.#callbacks.entryApplied(Number(wire.id >> 48n), Number(wire.id & LOW_48_BITS), outcome);
  }
}

/** True if the NOSPACE alarm rejects this operation. */
export function needsSpace({ op, buffer, start, end }: RaftRequestView): boolean {
  if (op === RaftOp.Put || op === RaftOp.LeaseGrant) return true;
  return op === RaftOp.Txn && txnCost(decodeTxnRequest(buffer, start, end).txn) > 0;
}

/** True if a lease checkpoint applied at this cluster version survives a restart. */
export function persistsCheckpoints(clusterVersion: string | null): boolean {
  const version = parseVersion(clusterVersion ?? "");
  return version !== null && compareVersions(version, CHECKPOINTS_PERSIST_FROM) >= 0;
}

const LOW_48_BITS = 0xffff_ffff_ffffn;

/**
 * Returns the API error of a rejected request. Any other exception is a bug: it is rethrown and crashes the process.
 */
function errorKindOf(error: unknown): ErrorKind {
  if (error instanceof RequestRejection) return error.kind;
  throw error;
}

function isRejectedWhenCorrupt(op: RaftOp): boolean {
  switch (op) {
    case RaftOp.Put:
    case RaftOp.DeleteRange:
    case RaftOp.Txn:
    case RaftOp.Compaction:
    case RaftOp.LeaseGrant:
    case RaftOp.LeaseRevoke:
      return true;
    default:
      return false;
  }
}
