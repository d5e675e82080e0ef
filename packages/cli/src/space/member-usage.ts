/** Queries members for their space usage. etcd reports only the size of its database. */
import {
  SpaceByPrefixRequest,
  SpaceByPrefixResponse,
  SpaceUsageRequest,
  SpaceUsageResponse,
  type StatusResponse,
} from "@quorate/api/messages";
import { AccessError, StoreError } from "@quorate/client";
import { type CallLimits, type Cluster, methods } from "@quorate/client/cluster";
import { type ClusterHolding, combineHoldings } from "@quorate/health";
import { endpointsOf, withEndpoint } from "../session/each-endpoint.ts";
import { HOLDINGS } from "../session/holdings-table.ts";
import { nullIfUnimplemented, ownMethod } from "../session/own-methods.ts";
import type { Session } from "../session/session.ts";

const USAGE = ownMethod("Space/SpaceUsage", SpaceUsageRequest, SpaceUsageResponse, { isLocal: true });

const BY_PREFIX = ownMethod("Space/SpaceByPrefix", SpaceByPrefixRequest, SpaceByPrefixResponse);

/** The timeout for measuring, deleting, compacting or defragmenting. Even for gigabytes these take minutes at most. */
const LONG_CALL_TIMEOUT_MS = 600_000;

/**
 * Returns the timeout for a call whose duration grows with the database. An explicit --command-timeout takes
 * precedence.
 */
export function longCallLimits({ values }: Session): CallLimits {
  return values.isSet("command-timeout") ? {} : { timeoutMs: LONG_CALL_TIMEOUT_MS };
}

/** A voting member. Learners are omitted, because they accept no writes and so raise no alarm. */
export interface Voter {
  readonly id: bigint;
  readonly name: string;
  /** The voter's status; null if the voter is unreachable. */
  readonly state: VoterStatus | null;
}

export interface VoterStatus {
  readonly endpoint: string;
  readonly status: StatusResponse;
  /** The member's space usage; null if the member runs etcd. */
  readonly usage: SpaceUsageResponse | null;
}

/**
 * Queries each voter at its advertised URLs, and also at the user's endpoints, which may be the only route to a voter.
 * Rejects with StoreError.
 */
export async function votersOf(session: Session): Promise<Voter[]> {
  const voters = (await session.call(methods.memberList, {})).members.filter(({ isLearner }) => !isLearner);
  const endpoints = new Set([
    ...voters.flatMap(({ clientURLs }) => clientURLs),
    ...(await endpointsOf(session, false)),
  ]);
  const answers = await Promise.all([...endpoints].map((endpoint) => voterStatusAt(session, endpoint)));
  return voters.map(({ ID: id, name }) => ({
    id,
    name: name || `member ${id.toString(16)}`,
    state: answers.find((state) => state?.status.header?.memberId === id) ?? null,
  }));
}

/** Returns the status of one endpoint, or null if the call fails for any reason other than a denied permission. */
export function voterStatusAt(session: Session, endpoint: string): Promise<VoterStatus | null> {
  return withEndpoint(session, endpoint, async (member) => ({
    endpoint,
    status: await member.call(methods.status, {}),
    usage: await member.call(USAGE, {}).catch(nullIfUnimplemented),
  })).catch((error: unknown) => {
    if (error instanceof StoreError && !(error instanceof AccessError && error.code === "PERMISSION_DENIED"))
      return null;
    throw error;
  });
}

/**
 * Returns the space usage under a prefix, from any member that supports the call, or null if none does. Rejects with
 * StoreError.
 */
export async function usageByPrefix(
  session: Session,
  prefix: Uint8Array,
  sinceMs: number,
): Promise<SpaceByPrefixResponse | null> {
  const usageAt = (member: Cluster): Promise<SpaceByPrefixResponse | null> =>
    member.call(BY_PREFIX, { prefix, sinceMs }, longCallLimits(session)).catch(nullIfUnimplemented);
  // Make a call with the normal timeout first, so that an unavailable cluster fails fast.
  const { members } = await session.call(methods.memberList, { linearizable: true });
  const report = await usageAt(await session.connect());
  const isOfMember = members.some(({ ID }) => ID === report?.header?.memberId);
  if (report !== null) return isOfMember ? report : withVotersLimits(session, report);
  const able = (await votersOf(session)).find(({ state }) => state !== null && state.usage !== null);
  return able === undefined ? null : withEndpoint(session, able.state!.endpoint, usageAt);
}

/** Returns who holds storage and leases, of which all members have the same. Rejects with StoreError. */
export async function spaceHoldings(session: Session): Promise<ClusterHolding[]> {
  const response = await session.call(HOLDINGS, {}).catch(nullIfUnimplemented);
  const holdings = (response?.holdings ?? []).filter(({ limit }) => limit === "storage" || limit === "leases");
  return combineHoldings([{ name: "", holdings }]);
}

/**
 * Adds a voter's space limits to a usage report that came from an observer. An observer has all keys, but no quota of
 * its own.
 */
async function withVotersLimits(session: Session, report: SpaceByPrefixResponse): Promise<SpaceByPrefixResponse> {
  const [usage] = (await votersOf(session)).flatMap(({ state }) => state?.usage ?? []);
  if (usage !== undefined) return { ...report, usage };
  session.io.err("The limits are unknown: an observer has none of its own, and no voter answers from here.\n");
  return report;
}
