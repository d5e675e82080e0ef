/**
 * The JSON request and response of POST /members/identity, in which two members describe themselves to each other.
 * Members use it to detect a cloned member, or a second cluster that descends from the same data as their own. It is
 * sent only when Raft traffic has revealed one of these, during an address change, and after a recovery.
 */
import type { LogEnd } from "@quorate/health";
import type { Supersession } from "../disaster-recovery/lineage.ts";
import type { Position } from "../disaster-recovery/unmerged-writes.ts";
import {
  type Check,
  either,
  integerIn,
  isBoolean,
  isCount,
  isId,
  listOf,
  matching,
  oneOf,
  optional,
  parsed,
  shape,
} from "../json-shapes.ts";
import type { History, HistoryView } from "./history.ts";
import type { Claim } from "./identity-header.ts";

/**
 * A member's description of itself in POST /members/identity: how its cluster began, its process ID and address, and
 * its log position.
 */
export interface Profile extends HistoryView {
  readonly claim: Claim;
  readonly position: Position;
  /**
   * The last entry of the old Raft log from which this cluster was built. Present only if `cluster rescue` (recovery
   * from quorum loss) created the cluster.
   */
  readonly upTo?: LogEnd | undefined;
  /**
   * Present if the data went through --force-new-cluster first, and this cluster was later recovered from it. The field
   * `upTo` (the end of the recovered Raft log) then cannot be compared with positions in other members' logs.
   */
  readonly isForked?: true | undefined;
  /**
   * Present if the member is about to stop because it was left behind: the other members of its cluster have switched
   * to a second cluster that was recovered from the same data (history-comparison.ts).
   */
  readonly isStranded?: true | undefined;
}

export interface IdentityRequest {
  readonly from: Profile;
  /** Present if the sender is changing its address to the peer URL in its profile (address/address-change.ts). */
  readonly move?: MoveRequest | undefined;
}

export type MoveRequest = MoveStep & {
  /** True if the operator has confirmed the move with --new-addresses. */
  readonly isConfirmed: boolean;
};

export type MoveStep =
  /**
   * Asks the receiver to check whether the moving member still runs at another address, without changing anything.
   * `oldUrls` are the previous peer URLs in the moving member's data directory.
   */
  | { readonly step: "look"; readonly oldUrls: readonly string[] }
  /** Asks the receiver to durably record the sender's new address and incarnation number (address change counter). */
  | { readonly step: "record" };

export interface IdentityResponse {
  readonly from: Profile;
  /**
   * The receiver's answer about the sender's address change. Absent if the request has no `move`, or if a recovery has
   * split the sender and the receiver into two clusters.
   */
  readonly testimony?: Testimony | undefined;
}

export interface Testimony {
  readonly finding: MoveFinding;
  /**
   * The moving member's incarnation number, as the responding member has recorded it; 0 if none is recorded. The
   * incarnation number is a counter that grows each time a member moves to a new address.
   */
  readonly number: number;
  /** The responding member's member list. IDs are hexadecimal. */
  readonly members: readonly MemberEntry[];
  /** The new peer URLs that other moving members have announced to the responding member. */
  readonly newUrls: readonly string[];
}

export interface MemberEntry {
  readonly id: string;
  readonly isLearner: boolean;
  readonly peerUrls: readonly string[];
}

export type MoveFinding =
  | { readonly kind: "absent" | "recorded" | "notRecorded" | "removed" }
  /** The moving member is still running at `peerUrl`, or another copy of its data directory has moved there. */
  | { readonly kind: "elsewhere"; readonly peerUrl: string };

export type InquiryOutcome =
  | { readonly kind: "answered"; readonly answer: IdentityResponse }
  /** The peer runs etcd, which answers no identity requests. */
  | { readonly kind: "unsupported" }
  /**
   * The server's certificate is rejected, or it rejects ours. `answer` is present if its certificate is merely revoked,
   * and it has responded to the request.
   */
  | { readonly kind: "untrusted"; readonly answer?: IdentityResponse }
  /** The peer's cluster has replaced that of the request's `sender`. */
  | { readonly kind: "superseded"; readonly news: Supersession }
  | { readonly kind: "unreachable" };

/** The sender of a peer request, as its headers describe it. IDs are hexadecimal, and a missing header is "". */
export interface Sender {
  readonly clusterId: string;
  readonly memberId: string;
  readonly peerUrl: string;
  /** Its log position, in the format of `positionText`. */
  readonly position: string;
}

/**
 * Sends an identity request to a peer URL. `limitMs` applies to each round trip. With `sender`, a cluster that has
 * replaced the sender's fences the request like a Raft request. Never rejects.
 */
export type Inquire = (
  url: string,
  question: IdentityRequest,
  limitMs: number,
  sender?: Sender,
) => Promise<InquiryOutcome>;

/** The size limit of a request or response, in bytes. */
export const INQUIRY_BYTES_MAX: number = 64 * 1024;

/** Parses and validates an {@link IdentityRequest}; null if it is malformed. */
export function parseIdentityRequest(text: string): IdentityRequest | null {
  const isMove = either(shape({ step: oneOf("look"), oldUrls: listOf(isUrl) }), shape({ step: oneOf("record") }));
  return parsed(text, shape({ from: isProfile, move: optional(isMove) }));
}

/** Parses and validates an {@link IdentityResponse}; null if it is malformed. */
export function parseIdentityResponse(text: string): IdentityResponse | null {
  const finding = either(
    shape({ kind: oneOf("absent", "recorded", "notRecorded", "removed") }),
    shape({ kind: oneOf("elsewhere"), peerUrl: isUrl }),
  );
  const members = listOf(shape({ id: isId, isLearner: isBoolean, peerUrls: listOf(isUrl) }));
  const testimony = shape({ finding, number: isNumber, members, newUrls: listOf(isUrl) });
  return parsed(text, shape({ from: isProfile, testimony: optional(testimony) }));
}

/** Parses a {@link Supersession}; null if it is malformed. */
export function supersessionIn(text: string): Supersession | null {
  return parsed(text, shape({ clusterId: isId, memberId: either(oneOf(null), isId), atMs: isTime }));
}

/** Far more than a cluster has members. */
const STARTED_MAX = 1024;
/** The latest time that a Date can hold. */
const TIME_MS_MAX = 8.64e15;

const isIdOrEmpty: Check = either(oneOf(""), isId);
const isUrl: Check = matching(/^[a-z]+:[^\s,\p{C}]{1,256}$/u);
const isNumber: Check = integerIn(0, 1e8 - 1);
const isTime: Check = (value) => typeof value === "number" && value >= 0 && value <= TIME_MS_MAX;
const isLogEnd: Check = shape({ term: isCount, index: isCount });

const isHistory: Check = shape({
  id: isId,
  by: oneOf("bootstrap", "restore", "rescue", "force"),
  atMs: isTime,
  formerUrls: listOf(isUrl),
  fork: optional(
    shape({
      formerId: isIdOrEmpty,
      removedIds: listOf(isId),
      removedUrls: listOf(either(oneOf(""), isUrl)),
      upTo: isLogEnd,
      uncommittedCount: isCount,
      authVersion: isCount,
    }),
  ),
  unusedAtRevision: optional(isCount),
  unusedAuthVersion: optional(isCount),
} satisfies Record<keyof History, Check>);

const isProfile: Check = shape({
  clusterId: isId,
  memberId: isId,
  replaces: listOf(isId),
  history: either(oneOf(null), isHistory),
  use: oneOf("unused", "undecided", "used"),
  hasLeader: isBoolean,
  claim: shape({ process: isId, number: isNumber, historyId: isIdOrEmpty, nonce: optional(isId), peerUrl: isUrl }),
  startedIds: optional(listOf(isId, STARTED_MAX)),
  position: shape({ revision: isCount, lastEntry: isLogEnd, appliedIndex: isCount, authVersion: isCount }),
  upTo: optional(isLogEnd),
  isForked: optional(oneOf(true)),
  isStranded: optional(oneOf(true)),
} satisfies Record<keyof Profile, Check>);
