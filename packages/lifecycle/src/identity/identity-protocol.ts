/**
 * The one question that members ask each other about identity, POST /members/identity, and its answer. Both are JSON. It is asked only
 * after peer traffic has shown a conflict, by a member that moves, and after a recovery.
 */
import type { LogEnd } from "@quorate/health";
import type { Position } from "../disaster-recovery/unmerged-writes.ts";
import type { History, HistoryView } from "./history.ts";
import type { Claim } from "./identity-header.ts";

/** All that a member says of itself. */
export interface Profile extends HistoryView {
  readonly claim: Claim;
  readonly position: Position;
  /** Only if a rescue has made the cluster: the end of the WAL that was rescued. */
  readonly upTo?: LogEnd | undefined;
  /** Present if that WAL had been through a forced start, so that `upTo` has no order with other WALs. */
  readonly isForked?: true | undefined;
  /** Present if the member is about to stop, because its cluster has (stranded-member.ts). */
  readonly isStranded?: true | undefined;
}

export interface IdentityRequest {
  readonly from: Profile;
  /** The asking member moves to the peer URL of its claim (address/address-change.ts). */
  readonly move?: MoveRequest | undefined;
}

export type MoveRequest =
  /** Asks whether the member runs elsewhere. Changes nothing. `oldUrls`: where its data directory has been. */
  | { readonly step: "look"; readonly oldUrls: readonly string[] }
  /** Asks to record the incarnation of the claim. */
  | { readonly step: "record" };

export interface IdentityResponse {
  readonly from: Profile;
  /** Only if the question has a move, and the two members have one history. */
  readonly testimony?: Testimony | undefined;
}

export interface Testimony {
  readonly finding: MoveFinding;
  /** The number of the asking member's incarnation as the witness has recorded it; 0 for none. */
  readonly number: number;
  /** The witness's member list. IDs are hexadecimal. */
  readonly members: readonly MemberEntry[];
  /** Further peer URLs at which the witness has heard of members. */
  readonly newUrls: readonly string[];
}

export interface MemberEntry {
  readonly id: string;
  readonly isLearner: boolean;
  readonly peerUrls: readonly string[];
}

export type MoveFinding =
  | { readonly kind: "absent" | "recorded" | "notRecorded" | "removed" }
  /** The member runs at `peerUrl`, or another copy of its data directory has moved there. */
  | { readonly kind: "elsewhere"; readonly peerUrl: string };

export type InquiryOutcome =
  | { readonly kind: "answered"; readonly answer: IdentityResponse }
  /** A member of an earlier release, or etcd. `memberId` is null unless it belongs to the asking member's cluster and tells its ID. */
  | { readonly kind: "earlierRelease"; readonly memberId: string | null }
  | { readonly kind: "unreachable" };

/** Asks the process at a peer URL. `limitMs` applies to each round trip. Never rejects. */
export type Inquire = (url: string, question: IdentityRequest, limitMs: number) => Promise<InquiryOutcome>;

/** The most bytes of a question or an answer. */
export const INQUIRY_BYTES_MAX: number = 64 * 1024;

/** Null unless `text` is a {@link IdentityRequest}. */
export function parseIdentityRequest(text: string): IdentityRequest | null {
  const isMove = either(shape({ step: oneOf("look"), oldUrls: listOf(isUrl) }), shape({ step: oneOf("record") }));
  return parsed(text, shape({ from: isProfile, move: optional(isMove) }));
}

/** Null unless `text` is an {@link IdentityResponse}. */
export function parseIdentityResponse(text: string): IdentityResponse | null {
  const finding = either(
    shape({ kind: oneOf("absent", "recorded", "notRecorded", "removed") }),
    shape({ kind: oneOf("elsewhere"), peerUrl: isUrl }),
  );
  const members = listOf(shape({ id: isId, isLearner: oneOf(true, false), peerUrls: listOf(isUrl) }));
  const testimony = shape({ finding, number: isNumber, members, newUrls: listOf(isUrl) });
  return parsed(text, shape({ from: isProfile, testimony: optional(testimony) }));
}

type Check = (value: unknown) => boolean;

const LIST_MAX = 64;
/** The latest time that a Date can hold. */
const TIME_MS_MAX = 8.64e15;

const isId: Check = (value) => typeof value === "string" && /^[0-9a-f]{1,16}$/.test(value);
const isIdOrEmpty: Check = either(oneOf(""), isId);
const isUrl: Check = (value) => typeof value === "string" && /^[a-z]+:[^\s,\p{C}]{1,256}$/u.test(value);
const isCount: Check = (value) => Number.isSafeInteger(value) && (value as number) >= 0;
const isNumber: Check = (value) => isCount(value) && (value as number) < 1e8;
const isLogEnd: Check = shape({ term: isCount, index: isCount });

const isHistory: Check = shape({
  id: isId,
  by: oneOf("bootstrap", "restore", "rescue", "force"),
  atMs: (value) => typeof value === "number" && value >= 0 && value <= TIME_MS_MAX,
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
  hasLeader: oneOf(true, false),
  claim: shape({ process: isId, number: isNumber, historyId: isIdOrEmpty, peerUrl: isUrl }),
  position: shape({ revision: isCount, lastEntry: isLogEnd, appliedIndex: isCount, authVersion: isCount }),
  upTo: optional(isLogEnd),
  isForked: optional(oneOf(true)),
  isStranded: optional(oneOf(true)),
} satisfies Record<keyof Profile, Check>);

function parsed<T>(text: string, check: Check): T | null {
  try {
    const value: unknown = JSON.parse(text);
    return check(value) ? (value as T) : null;
  } catch {
    return null;
  }
}

/** Further fields are allowed: a later release may add some. */
function shape(fields: Readonly<Record<string, Check>>): Check {
  return (value) =>
    typeof value === "object" &&
    value !== null &&
    Object.entries(fields).every(([name, check]) => check((value as Record<string, unknown>)[name]));
}

function listOf(check: Check): Check {
  return (value) => Array.isArray(value) && value.length <= LIST_MAX && value.every(check);
}

function oneOf(...allowed: readonly unknown[]): Check {
  return (value) => allowed.includes(value);
}

function either(a: Check, b: Check): Check {
  return (value) => a(value) || b(value);
}

function optional(check: Check): Check {
  return either(oneOf(undefined), check);
}
