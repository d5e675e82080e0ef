/**
 * The cluster's member list and cluster version. This is replicated state: only applied Raft log entries change it, and
 * it is stored in the tables `members`, `members_removed` and `cluster`, with the keys and values of etcd's buckets.
 * The applier changes it, and services read it.
 *
 *   log entry ─▶ decodeChange ─▶ validate ──rejected──▶ nothing changes, on any member
 *                                   └──null──▶ apply ─▶ memory and tables
 *
 * Invariants:
 * - the in-memory state matches the tables, and changes only through `load` and applied entries;
 * - the ID of a removed member is kept forever and never reused: a new member with that ID would not know how the old
 *   one voted;
 * - there is at most one witness, and at least one voting member beside it;
 * - no peer URL belongs to two members;
 * - whether a change is rejected depends only on this state, the change and `maxLearners`, so all members reach the
 *   same decision.
 */
import { assert } from "@quorate/platform";
import type { MembershipChange } from "./change.ts";
import { subjectOf } from "./change.ts";
import { decodeDowngrade, encodeDowngrade } from "./cluster-version.ts";
import { ascending, idText } from "./member-id.ts";
import { decodeMember, encodeMember, type Member, type MemberList } from "./member-json.ts";
import { decodeWitness, encodeWitness, type Witness } from "./witness.ts";

/** The database tables that store the membership. A null value deletes the row. */
export interface MembershipTables {
  put(table: "members" | "members_removed" | "cluster", key: Uint8Array, value: Uint8Array | null): void;
  scan(table: "members" | "members_removed" | "cluster", visit: (key: Uint8Array, value: Uint8Array) => void): void;
}

/** The API errors with which a committed change can be rejected. */
export type ChangeRefusal =
  | "MemberExists"
  | "PeerUrlExists"
  | "TooManyLearners"
  | "MemberNotFound"
  | "MemberNotLearner"
  | "NotEnoughStartedMembers";

const clusterVersionKey = Buffer.from("clusterVersion");
const downgradeKey = Buffer.from("downgrade");
const removedMark = Buffer.from("removed");

export class Membership {
  readonly clusterId: bigint;
  readonly #tables: MembershipTables;
  readonly #members = new Map<bigint, Member>();
  readonly #removed = new Set<bigint>();
  #witness: Witness | null = null;
  #clusterVersion: string | null = null;
  #downgradeTarget: string | null = null;

  constructor(clusterId: bigint, tables: MembershipTables) {
    this.clusterId = clusterId;
    this.#tables = tables;
  }

  /** Returns a membership that has no tables and no cluster ID. */
  static inMemory({ members, removedIds }: MemberList): Membership {
    const membership = new Membership(0n, { put: () => {}, scan: () => {} });
    for (const member of members) membership.#members.set(member.id, member);
    for (const id of removedIds) membership.#removed.add(id);
    return membership;
  }

  /**
   * Reloads the in-memory state from the tables. Called at startup, and after a snapshot has replaced the tables.
   * Throws MalformedMember or MalformedDowngrade.
   */
  load(): void {
    this.#members.clear();
    this.#removed.clear();
    this.#witness = null;
    this.#clusterVersion = null;
    this.#downgradeTarget = null;
    this.#tables.scan("members", (_key, value) => {
      const text = Buffer.from(value).toString();
      const witness = decodeWitness(text);
      if (witness !== null) {
        this.#witness = witness;
        return;
      }
      const member = decodeMember(text);
      this.#members.set(member.id, member);
    });
    this.#tables.scan("members_removed", (key) => {
      this.#removed.add(BigInt(`0x${Buffer.from(key).toString()}`));
    });
    this.#tables.scan("cluster", (key, value) => {
      if (clusterVersionKey.equals(key)) this.#clusterVersion = Buffer.from(value).toString();
      if (downgradeKey.equals(key)) this.#downgradeTarget = decodeDowngrade(Buffer.from(value).toString());
    });
  }

  /** The cluster version as "major.minor.0"; null until it is decided. */
  get clusterVersion(): string | null {
    return this.#clusterVersion;
  }

  /** The target version of the downgrade in progress; null if there is none. */
  get downgradeTarget(): string | null {
    return this.#downgradeTarget;
  }

  /** The cluster's witness, or null. It votes in Raft, but is not among {@link members} or {@link voters}. */
  get witness(): Witness | null {
    return this.#witness;
  }

  member(id: bigint): Member | undefined {
    return this.#members.get(id);
  }

  /** Returns all members sorted by ID, the order used in etcd's responses. */
  members(): Member[] {
    return [...this.#members.values()].sort((a, b) => ascending(a.id, b.id));
  }

  /** Returns the voters, sorted by ID. */
  voters(): Member[] {
    return this.members().filter((each) => !each.isLearner);
  }

  /** Returns the learners, sorted by ID. */
  learners(): Member[] {
    return this.members().filter((each) => each.isLearner);
  }

  isRemoved(id: bigint): boolean {
    return this.#removed.has(id);
  }

  /** Returns the IDs of all removed members, in ascending order. */
  removedIds(): bigint[] {
    return [...this.#removed].sort(ascending);
  }

  list(): MemberList {
    return { members: this.members(), removedIds: this.removedIds() };
  }

  /**
   * Validates a committed change. Returns null if it may be applied, or the error for which it must be ignored. All
   * members get the same result, provided that they have the same `maxLearners`.
   */
  validate(change: MembershipChange, maxLearners: number): ChangeRefusal | null {
    const id = subjectOf(change);
    if (this.#removed.has(id)) return "MemberNotFound";
    if (id === this.#witness?.id) {
      if (change.kind === "remove" || change.kind === "updateWitness") return null;
      if (change.kind === "add") return "MemberExists";
    }
    const present = this.#members.get(id);
    switch (change.kind) {
      case "add":
        if (present !== undefined) return "MemberExists";
        if (this.#isTaken(change.member.peerUrls, id)) return "PeerUrlExists";
        return change.member.isLearner && this.learners().length + 1 > maxLearners ? "TooManyLearners" : null;
      case "promote":
        if (present === undefined) return "MemberNotFound";
        return present.isLearner ? null : "MemberNotLearner";
      case "remove":
        if (present === undefined) return "MemberNotFound";
        // Never remove the last voter. Raft rejects a configuration without voters, which would crash the process again
        // on every replay of the log.
        return !present.isLearner && this.voters().length === 1 ? "NotEnoughStartedMembers" : null;
      case "updatePeerUrls":
        if (present === undefined) return "MemberNotFound";
        return this.#isTaken(change.peerUrls, id) ? "PeerUrlExists" : null;
      case "addWitness": {
        if (present !== undefined || this.#witness !== null) return "MemberExists";
        const { length } = this.voters();
        return length === change.witness.voterCount && length % 2 === 0 ? null : "NotEnoughStartedMembers";
      }
      case "updateWitness":
        return "MemberNotFound";
      default:
        return change satisfies never;
    }
  }

  /**
   * Returns the membership as it will be once these changes are applied. This object and its tables are not modified.
   */
  after(
    changes: readonly MembershipChange[],
    maxLearners: number,
  ): Pick<Membership, "members" | "isRemoved" | "witness"> {
    const future = Membership.inMemory(this.list());
    future.#witness = this.#witness;
    for (const change of changes) if (future.validate(change, maxLearners) === null) future.apply(change);
    return future;
  }

  /** Applies a change that {@link validate} accepted. */
  apply(change: MembershipChange): void {
    switch (change.kind) {
      case "add":
        return this.add(change.member);
      case "promote":
        return this.promote(change.id);
      case "remove":
        return this.remove(change.id);
      case "updatePeerUrls":
        return this.updatePeerUrls(change.id, change.peerUrls);
      case "addWitness":
        return this.#storeWitness(change.witness);
      case "updateWitness": {
        const witness = this.#witness;
        assert(witness !== null, "a witness that is updated is there");
        return this.#storeWitness({ ...witness, sequence: Math.max(witness.sequence, change.witness.sequence) });
      }
      default:
        return change satisfies never;
    }
  }

  add(member: Member): void {
    assert(!this.#members.has(member.id), "a member is added once");
    assert(!this.#removed.has(member.id), "a removed member never returns");
    this.#store(member);
  }

  remove(id: bigint): void {
    if (id === this.#witness?.id) this.#witness = null;
    else assert(this.#members.delete(id), "a member that is removed was there");
    this.#removed.add(id);
    const key = Buffer.from(idText(id));
    this.#tables.put("members", key, null);
    this.#tables.put("members_removed", key, removedMark);
  }

  /** Updates only the member's peer URLs. In particular, a learner stays a learner. */
  updatePeerUrls(id: bigint, peerUrls: readonly string[]): void {
    const member = this.#members.get(id);
    assert(member !== undefined, "a member whose URLs are updated is there");
    this.#store({ ...member, peerUrls });
  }

  promote(id: bigint): void {
    const member = this.#members.get(id);
    assert(member?.isLearner === true, "a member that is promoted is a learner");
    this.#store({ ...member, isLearner: false });
  }

  /**
   * Stores the name and client URLs that a member published after it started. An unknown ID is ignored, because the
   * member may have been removed meanwhile.
   */
  setAttributes(id: bigint, name: string, clientUrls: readonly string[]): void {
    const member = this.#members.get(id);
    if (member !== undefined) this.#store({ ...member, name, clientUrls });
  }

  setClusterVersion(version: string): void {
    this.#clusterVersion = version;
    this.#tables.put("cluster", clusterVersionKey, Buffer.from(version));
  }

  /** Starts a downgrade, or clears it if `target` is null. */
  setDowngradeTarget(target: string | null): void {
    this.#downgradeTarget = target;
    this.#tables.put("cluster", downgradeKey, Buffer.from(encodeDowngrade(target)));
  }

  #isTaken(peerUrls: readonly string[], byOtherThan: bigint): boolean {
    for (const member of this.#members.values()) {
      if (member.id !== byOtherThan && member.peerUrls.some((url) => peerUrls.includes(url))) return true;
    }
    return false;
  }

  #storeWitness(witness: Witness): void {
    this.#witness = witness;
    this.#tables.put("members", Buffer.from(idText(witness.id)), Buffer.from(encodeWitness(witness)));
  }

  #store(member: Member): void {
    this.#members.set(member.id, member);
    this.#tables.put("members", Buffer.from(idText(member.id)), Buffer.from(encodeMember(member)));
  }
}
