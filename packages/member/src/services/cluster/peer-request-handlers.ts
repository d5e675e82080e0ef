/**
 * Handles peer requests other than Raft messages: requests that a follower forwards to the leader, and requests for
 * versions, members, hashes and the database. The HTTP layer around them is in packages/server/src/peers.
 */

import { ERRORS, type ErrorKind } from "@quorate/api";
import { Renewal } from "@quorate/lease";
import { CompactedError, FutureRevisionError } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/platform";
import { EMPTY_CONF_STATE, index, Message, MessageType, NO_NODE, term } from "@quorate/raft";
import { hashKv } from "../../corruption/hashes.ts";
import { Authenticator } from "../../interceptors/authenticator.ts";
import type { MemberView } from "../../member-view.ts";
import type {
  DatabaseOutcome,
  DatabaseRequest,
  DowngradeOutcome,
  Failed,
  HashKvOutcome,
  KeepAliveOutcome,
  PeerRequests,
  PromoteOutcome,
  TimeToLiveOutcome,
} from "../../peers/peer-requests.ts";
import { PROMOTION_ERRORS } from "../../peers/peer-requests.ts";
import { LeaseRenewal } from "../lease/keep-alive.ts";
import { leaseTimeOf } from "../lease/lease.ts";
import { type ProcessReport, selfReportOf } from "../maintenance/health-report.ts";
import { versionBody, versionsOf } from "../maintenance/member-status.ts";
import { Reconfiguration } from "./cluster.ts";

/**
 * Creates the handlers. `ofProcess` supplies the process-level fields of this member's health report; by default there
 * are none.
 */
export function peerRequestsOf(member: MemberView, ofProcess: () => ProcessReport = () => ({})): PeerRequests {
  const reconfiguration = new Reconfiguration(member);
  return {
    versionBody: () => versionBody(versionsOf(member)),
    members: () => member.state.membership.members(),
    selfReport: () => selfReportOf(member, ofProcess()),
    promote: (id, token, done) =>
      authorizePromotion(member, token, (rejection) => {
        if (rejection !== null) return done(failed(rejection));
        reconfiguration.promote(id, null, (members, error, message) => {
          done(error === null ? { kind: "promoted", members } : rejectedPromotion(error, message));
        });
      }),
    hashKv: (revision, done) => respondHashKv(member, revision, done),
    leaseKeepAlive: (ids, done) => respondKeepAlive(member, ids, done),
    leaseTimeToLive: (id, withKeys, done) => respondTimeToLive(member, id, withKeys, done),
    downgradeEnabled: (done) => respondDowngrade(member, done),
    database: (request, done) => respondDatabase(member, request, done),
    replicationSender: member.replicationSender,
  };
}

/**
 * Checks that the client whose promotion request was forwarded is an administrator. The forwarded request carries the
 * client's token for this check. Without the token, no promotion through a follower could succeed while auth is on.
 */
function authorizePromotion(
  member: MemberView,
  token: string | null,
  done: (rejection: ErrorKind | null) => void,
): void {
  const { auth } = member.state;
  if (!auth.isEnabled || token === null) return done(auth.authorizeAdmin(null));
  new Authenticator(member).ofToken(token, (identity) => {
    if (identity === null) done("InvalidAuthToken");
    else done(identity === "busy" ? "TooManyRequests" : member.state.auth.authorizeAdmin(identity));
  });
}

function rejectedPromotion(error: keyof typeof ERRORS, message?: string): PromoteOutcome {
  const kinds = Object.keys(PROMOTION_ERRORS) as (keyof typeof PROMOTION_ERRORS)[];
  const kind = kinds.find((each) => PROMOTION_ERRORS[each] === error);
  return kind === undefined ? failed(error) : { kind, ...(message && { message }) };
}

function respondHashKv(member: MemberView, revision: number, done: (outcome: HashKvOutcome) => void): void {
  try {
    const isWanted = (): boolean => true;
    hashKv(member, revision, isWanted, (hashed) => {
      done(hashed === null ? failed("LeaderChanged") : { kind: "hashed", hashed });
    });
  } catch (error) {
    if (error instanceof CompactedError) done({ kind: "compacted" });
    else if (error instanceof FutureRevisionError) done({ kind: "future revision" });
    else throw error;
  }
}

/**
 * Renews a batch of leases that a follower has forwarded. The first renewal waits on behalf of all: for the leadership
 * to be confirmed, and until all committed entries are applied, because one of them may revoke a lease and the follower
 * has checked nothing. As an exception, it does not wait for a very slow entry, which could take longer than a TTL.
 */
function respondKeepAlive(member: MemberView, ids: readonly bigint[], done: (outcome: KeepAliveOutcome) => void): void {
  const round = member.leaderLease.nextRound;
  let isAnswered = false;
  const renewed = (ttlSeconds: number): void => {
    isAnswered = true;
    if (ids.length === 1) done(ttlSeconds === 0 ? { kind: "not found" } : { kind: "renewed", ttlSeconds });
    else done({ kind: "renewed", ttlSeconds, furtherTtlsSeconds: renewFurther(member, ids.slice(1), round) });
  };

  const renewal = new LeaseRenewal(member, ids[0]!, true, {
    // No permission check is needed: the member that forwarded the request has already checked the client's permission.
    refusal: () => null,
    renewed,
    notPrimary: () => done(failed("NotPrimaryLessor")),
    failed: (error) => done(error === "TimeoutWaitAppliedIndex" ? { kind: "timed out" } : failed(error)),
  });
  renewal.begin(round);

  if (isAnswered) return;
  for (const id of ids) member.state.lessor.hold(id, round);
}

/**
 * Renews the rest of a batch whose first renewal has just completed, and returns the TTLs. It stops at the first lease
 * that needs a wait of its own. The follower sends that one and the following ones again, and they are held meanwhile.
 */
function renewFurther(member: MemberView, ids: readonly bigint[], round: number): number[] {
  const { consensus, counters, leaderLease, state } = member;
  const mayReportMissing = leaderLease.confirmed.number >= round && consensus.appliedIndex >= consensus.commitIndex;

  const ttls: number[] = [];
  for (const id of ids) {
    const ttlSeconds = state.lessor.renew(id);
    const isMissing = ttlSeconds === Renewal.NotFound && mayReportMissing;
    if (ttlSeconds <= 0 && !isMissing) break;

    if (!isMissing) counters.leasesRenewed++;
    ttls.push(ttlSeconds);
  }

  for (const id of ids.slice(ttls.length)) state.lessor.hold(id, leaderLease.nextRound);
  return ttls;
}

function respondTimeToLive(
  member: MemberView,
  id: bigint,
  withKeys: boolean,
  done: (outcome: TimeToLiveOutcome) => void,
): void {
  leaseTimeOf(member, id, (time, error) => {
    if (error === "TimeoutWaitAppliedIndex") done({ kind: "timed out" });
    else if (error !== null) done(failed(error === "LeaderChanged" ? "NotPrimaryLessor" : error));
    else if (time === null) done({ kind: "not found" });
    else {
      const { remainingSeconds: ttlSeconds, grantedTtlSeconds } = time;
      done({ kind: "found", ttlSeconds, grantedTtlSeconds, keys: withKeys ? member.state.lessor.keys(id) : [] });
    }
  });
}

/**
 * Reports whether a downgrade is in progress. A server of the next lower version asks for this before it joins the
 * cluster.
 */
function respondDowngrade(member: MemberView, done: (outcome: DowngradeOutcome) => void): void {
  member.consensus.read({
    readReady: () => done({ kind: "answered", isEnabled: member.state.membership.downgradeTarget !== null }),
    readFailed: (reason) => done(failed(reason)),
  });
}

function respondDatabase(member: MemberView, request: DatabaseRequest, done: (outcome: DatabaseOutcome) => void): void {
  const { memberId, leastIndex, form } = request;
  const { corruption: damage, membership } = member.state;
  if (damage.text !== null) return done({ kind: "failed", message: damage.text });
  // A member removed by --force-new-cluster has the same cluster ID but a diverged history, so it gets no database.
  if (membership.isRemoved(memberId)) return done({ kind: "failed", message: "the requesting member was removed" });
  const isUnknown = memberId !== NO_NODE && membership.member(memberId) === undefined;
  const isBehind = member.consensus.appliedIndex < leastIndex || isUnknown;
  if (isBehind || member.isStopping) return done({ kind: "behind" });
  if (form === null) return done({ kind: "given", snapshot: null });
  const asked = new Message(MessageType.Snap, memberId, member.id);
  const metadata = { confState: EMPTY_CONF_STATE, index: index(leastIndex), term: term(0) };
  asked.snapshot = { data: NO_BYTES, metadata };
  member.outgoingSnapshots.open(
    asked,
    (error, snapshot) =>
      done(error === null ? { kind: "given", snapshot } : { kind: "failed", message: error.message }),
    form,
  );
}

function failed(error: keyof typeof ERRORS): Failed {
  return { kind: "failed", message: ERRORS[error].message };
}
