/**
 * The methods of etcdserverpb.Lease. Grants and revokes go through the log. The time that leases have left is known to the leader
 * alone, so keep-alives (keep-alive.ts) and times to live are its to answer, and a follower asks it for its clients.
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
      if (!member.spaceQuota.admitsWrite(call, LEASE_OVERHEAD_BYTES)) return;
      const ID = request.ID === 0n ? member.ids.nextLeaseId() : request.ID;
      proposeFor(member, call, RaftOp.LeaseGrant, LeaseGrantRequest, { ID, TTL: request.TTL }, (outcome) => {
        respond(call, LeaseGrantResponse, {
          header: headerOf(member),
          ID: outcome.leaseId,
          TTL: outcome.leaseTtlSeconds,
        });
      });
    }),
    unary("/etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, (call, request) => {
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

/** Lists very many leases in slices, in no particular order. Sorting them by expiry could not be spread over several turns. */
function listLeases(member: MemberView, call: ServerCall): void {
  const head = LeaseLeasesResponse.encode({ header: headerOf(member) });
  respondList(member, call, head, member.state.lessor.ids(), (writer, ID) => {
    const rejection = checkLease(member.state, callerOf(call), ID, Access.Read);
    if (rejection === null) LeaseLeasesResponse.write(writer, { leases: [{ ID }] });
    return rejection;
  });
}

/** Tag of the field `keys` of a LeaseTimeToLiveResponse. */
const LEASE_KEYS = 0x2a;

/**
 * Answers Lease.LeaseTimeToLive. Only the leader knows how long a lease still has, so a follower asks it. The lease's keys are
 * the same on every member; very many of them are listed by the member that was asked, in slices.
 *
 *   may the caller read the keys? ─▶ this member leads? ─┬─ yes ─▶ leaseTimeOf ───┬─▶ time, and the keys if asked for
 *                                                        └─ no ──▶ ask the leader ┘
 *
 * Answers with the time that lease `ID` has left, and with its keys if `withKeys`.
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
  // Very many keys are not sent between members. This one lists them, and checks the caller's permission for each as it does.
  const isLong = withKeys && member.state.lessor.keyCount(ID) > LIST_ITEMS_PER_SLICE;
  const rejection = withKeys && !isLong ? checkLease(member.state, caller, ID, Access.Read) : null;
  if (rejection !== null) return failWith(call, rejection);
  const respondWithTtl = (TTL: number, grantedTTL: number, keys: readonly Uint8Array[]): void => {
    const { auth } = member.state;
    if (withKeys && auth.isEnabled) {
      if (auth.revision !== authRevision) return failWith(call, "AuthOldRevision");
      // The lease may have got more keys since the first check. etcd would show them.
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
        // The next entry may be applied in part, and may have detached half of the keys already: wait for its end.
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

/** Answers with very many keys, in slices. */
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
 * Finds out on the leader how long a lease still has. The answer comes only after the member has made sure that it still leads,
 * and has applied everything committed so far: a deposed leader's clock says nothing about leases.
 *
 * Call on a member that leads. Calls back once: with the lease, with null if it does not exist, or with an error.
 */
export function leaseTimeOf(
  member: Pick<MemberView, "appliedIndexWaiters" | "leaderLease" | "state">,
  id: bigint,
  done: (time: LeaseTime | null, error: ErrorKind | null) => void,
): void {
  const applied = (error: ErrorKind | null): void => {
    if (error !== null) return done(null, error);
    // The next entry is applied in part, and may have detached half of the lease's keys already.
    if (member.state.store.isWriting) return member.appliedIndexWaiters.whenApplied(applied);
    const time = member.state.lessor.timeToLive(id);
    // Until a new leader has applied the first entry of its term, it knows neither everything committed nor how long leases have.
    if (!member.state.lessor.isPrimary) return done(null, "LeaderChanged");
    done(time === null ? null : { ...time, remainingSeconds: time.remainingSeconds! }, null);
  };
  const confirmed = (isLeader: boolean): void => {
    if (isLeader) member.appliedIndexWaiters.whenApplied(applied);
    else done(null, "LeaderChanged");
  };
  // A lease that is unknown here may have been granted by a successor of which this member has not heard.
  if (member.state.lessor.exists(id)) member.leaderLease.confirm(confirmed);
  else member.leaderLease.confirmWithQuorum(confirmed);
}
