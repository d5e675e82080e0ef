/**
 * Implements the etcdserverpb.Lease service. Grants and revokes go through the Raft log. Only the leader knows the
 * remaining TTL of a lease, so followers forward keep-alives (keep-alive.ts) and TimeToLive requests to it.
 */
import { type ErrorKind, RaftOp } from "@quorate/api";
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseLeasesRequest,
  LeaseLeasesResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
} from "@quorate/api/messages";
import { Access } from "@quorate/auth";
import type { LeaseTimeToLive } from "@quorate/lease";
import type { Method, ServerCall } from "@quorate/rpc";
import { callerOf } from "../../interceptors/caller-identity.ts";
import { afterRead, headerOf, proposeFor, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { LEASE_CHARGE_BYTES } from "../../memory/memory-account.ts";
import { type LeaderLink, LeaderRequest, type TimeToLiveOutcome } from "../../peers/peer-requests.ts";
import { LIST_ITEMS_PER_SLICE, respondList } from "../../responses/large-response.ts";
import { failWith } from "../../responses/respond.ts";
import { checkKeys, checkLease } from "../../state-machine/key-permissions.ts";
import { KeepAliveStream } from "./keep-alive.ts";

/** etcd's estimate of what a lease adds to the database. */
const LEASE_OVERHEAD_BYTES = 64;

export function leaseMethods(member: MemberView, leaderLink: LeaderLink): [string, Method][] {
  return [
    unary("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, (call, request) => {
      const claims = member.userLimits.claimLease(call);
      if (claims === null || !member.spaceQuota.admitsWrite(call, LEASE_OVERHEAD_BYTES)) return;
      const ID = request.ID === 0n ? member.ids.nextLeaseId() : request.ID;
      // The entry holds the TTL that the client will be told, because a leader may have a smaller minimum TTL.
      const TTL = member.state.lessor.effectiveTtlSeconds(request.TTL);
      proposeFor(member, call, RaftOp.LeaseGrant, LeaseGrantRequest, { ID, TTL }, (outcome) => {
        respond(call, LeaseGrantResponse, {
          header: headerOf(member),
          ID: outcome.leaseId,
          TTL: outcome.leaseTtlSeconds,
        });
      });
      member.proposals.charge(call, LEASE_CHARGE_BYTES, claims);
    }),
    unary("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, (call, request) => {
      if (!member.userLimits.mayRevoke(call, request.ID)) return failWith(call, "PermissionDenied");

      const keyCount = member.state.lessor.keyCount(request.ID);
      proposeFor(member, call, RaftOp.LeaseRevoke, LeaseRevokeRequest, request, () => {
        member.options.traffic?.charge(call, "changes", keyCount);
        respond(call, LeaseRevokeResponse, { header: headerOf(member) });
      });
    }),
    unary("/etcdserverpb.Lease/LeaseTimeToLive", LeaseTimeToLiveRequest, (call, { ID, keys }) => {
      respondTimeToLive(member, leaderLink, call, ID, keys);
    }),
    unary("/etcdserverpb.Lease/LeaseLeases", LeaseLeasesRequest, (call) => {
      if (member.state.lessor.count > LIST_ITEMS_PER_SLICE) return listLeases(member, call);
      const ids = member.state.lessor.leases();
      for (const id of ids) {
        const rejection = checkLease(member.state, callerOf(call), id, Access.Read);
        if (rejection !== null) return failWith(call, rejection);
      }
      respond(call, LeaseLeasesResponse, { header: headerOf(member), leases: ids.map((ID) => ({ ID })) });
    }),
    [
      "/etcdserverpb.Lease/LeaseKeepAlive",
      { kind: "stream", open: (call) => new KeepAliveStream(member, leaderLink, call) },
    ],
  ];
}

/**
 * Responds with a very long list of leases, encoded over several event-loop turns. The list is unsorted, because
 * sorting by expiry would block the event loop.
 */
function listLeases(member: MemberView, call: ServerCall): void {
  const head = LeaseLeasesResponse.encode({ header: headerOf(member) });
  respondList(member, call, head, member.state.lessor.ids(), (writer, ID) => {
    const rejection = checkLease(member.state, callerOf(call), ID, Access.Read);
    if (rejection === null) LeaseLeasesResponse.write(writer, { leases: [{ ID }] });
    return rejection;
  });
}

/** The protobuf tag of `LeaseTimeToLiveResponse.keys`. */
const LEASE_KEYS = 0x2a;

/**
 * Implements Lease.LeaseTimeToLive: responds with the remaining TTL of lease `ID`, and with its keys if `withKeys`.
 * Only the leader knows the remaining TTL, so a follower forwards the request. The keys are the same on every member,
 * so a very long key list is produced locally, in time slices.
 *
 *   may the caller read the keys? ─▶ is this the leader? ─┬─ yes ─▶ leaseTimeOf ─────────┬─▶ TTL, and the keys if requested
 *                                                         └─ no ──▶ forward to the leader ┘
 */
function respondTimeToLive(
  member: MemberView,
  link: LeaderLink,
  call: ServerCall,
  ID: bigint,
  withKeys: boolean,
): void {
  const caller = callerOf(call);
  const { revision: authRevision } = member.state.auth;
  // A very long key list is not transferred between members. This member lists the keys itself, and authorizes each key
  // while listing.
  const isLong = withKeys && member.state.lessor.keyCount(ID) > LIST_ITEMS_PER_SLICE;
  const rejection = withKeys && !isLong ? checkLease(member.state, caller, ID, Access.Read) : null;
  if (rejection !== null) return failWith(call, rejection);
  const respondWithTtl = (TTL: number, grantedTTL: number, keys: readonly Uint8Array[]): void => {
    const { auth } = member.state;
    if (withKeys && auth.isEnabled) {
      if (auth.revision !== authRevision) return failWith(call, "AuthOldRevision");
      // Check the permissions again, because keys might have been attached to the lease since the first check. etcd
      // does not check again, and would reveal those keys.
      const hidden = checkKeys(auth, caller, keys, Access.Read);
      if (hidden !== null) return failWith(call, hidden);
    }
    respond(call, LeaseTimeToLiveResponse, { header: headerOf(member), ID, TTL, grantedTTL, keys });
  };
  const respondLocally = (): void =>
    leaseTimeOf(member, ID, (time, error) => {
      if (error !== null) failWith(call, error);
      else if (time === null) respondWithTtl(-1, 0, []);
      else if (withKeys && member.state.lessor.keyCount(ID) > LIST_ITEMS_PER_SLICE) {
        listKeys(member, call, ID, time.remainingSeconds, time.grantedTtlSeconds);
      } else
        respondWithTtl(time.remainingSeconds, time.grantedTtlSeconds, withKeys ? member.state.lessor.keys(ID) : []);
    });
  if (member.consensus.isLeader && member.state.lessor.isPrimary) return respondLocally();
  new LeaderRequest<TimeToLiveOutcome>(member, {
    get isWaiting() {
      return call.isOpen;
    },
    ask: (peerUrls, done) => link.leaseTimeToLive(peerUrls, ID, withKeys && !isLong, done),
    isAnswer: ({ kind }) => kind === "found" || kind === "not found",
    answered: (outcome) => {
      if (outcome.kind !== "found") return respondWithTtl(-1, 0, []);
      const { ttlSeconds, grantedTtlSeconds, keys } = outcome;
      if (!isLong) respondWithTtl(ttlSeconds, grantedTtlSeconds, keys);
      else {
        // A partly applied entry may have detached only some of the lease's keys, so wait until that entry is fully
        // applied.
        const list = (): void => {
          if (member.state.store.isWriting) afterRead(member, call, list);
          else listKeys(member, call, ID, ttlSeconds, grantedTtlSeconds);
        };
        afterRead(member, call, list);
      }
    },
    leads: respondLocally,
    gaveUp: (reason) => failWith(call, reason),
  }).begin();
}

/** Responds with a very long key list, encoded in time slices. */
function listKeys(member: MemberView, call: ServerCall, ID: bigint, TTL: number, grantedTTL: number): void {
  const head = LeaseTimeToLiveResponse.encode({ header: headerOf(member), ID, TTL, grantedTTL });
  const isAdmin = member.state.auth.authorizeAdmin(callerOf(call)) === null;
  respondList(member, call, head, member.state.lessor.keyTexts(ID), (writer, text) => {
    const key = Buffer.from(text, "latin1");
    writer.bytesField(LEASE_KEYS, key, 0, key.length);
    return isAdmin ? null : member.state.auth.authorize(callerOf(call), Access.Read, key, 0, key.length, 0, 0);
  });
}

interface LeaseTime extends LeaseTimeToLive {
  readonly remainingSeconds: number;
}

/**
 * Looks up the remaining TTL of a lease on the leader. It first confirms leadership and waits until all committed
 * entries are applied, because a deposed leader's lease timers are meaningless.
 *
 * Must be called on the leader. Calls `done` once: with the lease, with null if it does not exist, or with an error.
 */
export function leaseTimeOf(
  member: MemberView,
  id: bigint,
  done: (time: LeaseTime | null, error: ErrorKind | null) => void,
): void {
  const applied = (error: ErrorKind | null): void => {
    if (error !== null) return done(null, error);
    // A partly applied entry may have detached only some of the lease's keys, so wait until that entry is fully
    // applied.
    if (member.state.store.isWriting) return member.appliedIndexWaiters.whenApplied(applied);
    const time = member.state.lessor.timeToLive(id);
    // Until a new leader has applied the first entry of its term, it knows neither all committed entries nor the
    // leases' remaining TTLs.
    if (!member.state.lessor.isPrimary) return done(null, "LeaderChanged");
    done(time === null ? null : { ...time, remainingSeconds: time.remainingSeconds! }, null);
  };
  const confirmed = (isLeader: boolean): void => {
    if (isLeader) member.appliedIndexWaiters.whenApplied(applied);
    else done(null, "LeaderChanged");
  };
  // A lease that is unknown here may have been granted by a newer leader, so check with a quorum.
  if (member.state.lessor.exists(id)) member.leaderLease.confirm(confirmed);
  else member.leaderLease.confirmWithQuorum(confirmed);
}
