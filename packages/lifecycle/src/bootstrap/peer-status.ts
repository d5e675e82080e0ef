/**
 * The status that machines with the same --join-secret exchange in the discovery handshake. It is sent as JSON, also
 * between different releases, so its field names are fixed.
 */
import { type Clock, nullOnError } from "@quorate/platform";
import type { JoinHost } from "../join/join-service.ts";

export type PeerStatus = ClusterStatus | EmptyStatus;

/** The status of a machine that has data, or knows that a cluster exists. */
export interface ClusterStatus {
  readonly kind: "cluster";
  /**
   * A join token, with which the requesting machine can join this cluster; null if the responding machine cannot admit
   * a new member at the moment.
   */
  readonly invitation: string | null;
  /** True if the requesting member was removed from this cluster. Default: false. */
  readonly hasRemoved?: boolean;
  /**
   * The hexadecimal fingerprints of all CAs that the cluster has had, by which a removed member recognizes it after a
   * rotation of the CA. Default: only that of the join token.
   */
  readonly cas?: readonly string[];
}

/**
 * The status of a machine without data. Such machines elect one of themselves to bootstrap the cluster (election.ts).
 */
export interface EmptyStatus {
  readonly kind: "empty";
  readonly name: string;
  readonly peerUrl: string;
  /** Identifies the process: random, and different at each start. */
  readonly run: string;
  /**
   * An ID for this machine's current bid to be the one that bootstraps the cluster (election.ts); null if this machine
   * is not a candidate.
   */
  readonly candidacy: string | null;
  /**
   * This machine's vote on which machine bootstraps the cluster: the `candidacy` ID of the chosen machine, which may be
   * this machine. Null if it has not voted.
   */
  readonly backs: string | null;
}

/** The dependencies that a running member needs to respond to the discovery handshake. */
export interface AnsweringMember {
  readonly host: Pick<JoinHost, "members" | "isConnected" | "isRemoved" | "leader">;
  /** The cluster's CA. */
  readonly authority: {
    readonly hasKey: boolean;
    readonly allFingerprints?: readonly Buffer[];
    /**
     * Returns a new join token that lists these peer URLs and expires at `untilMs` (Unix time). Called only if this
     * member has the CA's private key.
     */
    invite(peerUrls: readonly string[], untilMs: number): string;
  };
  readonly clock: Clock;
  /**
   * Returns false while the member is still starting, because its member list might be stale then. Default: always
   * true.
   */
  readonly isServing?: () => boolean;
}

const TOKEN_TTL_MS = 24 * 60 * 60_000;

/**
 * Returns the status that a running member sends to a machine that is searching for its cluster with --join-secret. The
 * status has a join token only if the member is a voter and has a leader. `requesterId` is the requesting member's ID,
 * or 0n.
 */
export function statusOfMember(
  { host, authority, clock, isServing }: AnsweringMember,
  requesterId: bigint,
): ClusterStatus {
  const voters = host.members().filter(({ id, isLearner }) => !isLearner && host.isConnected(id));
  const urls = voters.flatMap(({ peerUrls }) => peerUrls);
  const canAdmit = isServing?.() !== false && host.leader() !== 0n && urls.length > 0;
  const hasRemoved = host.isRemoved(requesterId);
  const cas = hasRemoved ? (authority.allFingerprints ?? []) : [];
  return {
    kind: "cluster",
    invitation: canAdmit ? joinTokenOf(authority, urls, clock.wallMs() + TOKEN_TTL_MS) : null,
    hasRemoved,
    ...(cas.length > 1 && { cas: cas.map((each) => each.toString("hex")) }),
  };
}

/** Returns null if the CA key is missing or unreadable. The member's health report logs the cause. */
function joinTokenOf(authority: AnsweringMember["authority"], urls: readonly string[], untilMs: number): string | null {
  return nullOnError(() => (authority.hasKey ? authority.invite(urls, untilMs) : null));
}
