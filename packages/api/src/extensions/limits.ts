/** The messages of quorate.Limits, which reports who holds what at a member, and how near each is to its limits. */
import { ResponseHeader, type WithHeader } from "../messages/cluster.ts";
import { bound, embedded, int64, type MessageType, message, repeated, string } from "../messages/message-type.ts";

export type HoldingsRequest = Record<never, never>;
export const HoldingsRequest: MessageType<HoldingsRequest> = message("quorate.HoldingsRequest", {});

/** What one holder has of one kind of thing. */
export interface Holding {
  /** One of LIMIT_NAMES (../role-settings.ts). */
  readonly limit: string;
  /** "role" for storage. Otherwise "user", "address" for a client without a user, or "unknown" for leases without a holder. */
  readonly kind: string;
  /** The name of the role or user, or the address. */
  readonly name: string;
  /** Bytes, requests in the last second, watches or leases. Requests and watches are those at this member. */
  readonly used: number;
  /** The limit, or -1 if there is none. */
  readonly max: number;
  /** The requests that this member has refused for this limit since its start. */
  readonly refusals: number;
  /** The time since the last of them; -1 if there was none since the limit last changed. */
  readonly refusedAgoMs: number;
}
export const Holding: MessageType<Holding> = message("quorate.Holding", {
  limit: string(1),
  kind: string(2),
  name: string(3),
  used: int64(4),
  max: bound(5),
  refusals: int64(6),
  refusedAgoMs: bound(7, "refused_ago_ms"),
});

export interface HoldingsResponse extends WithHeader {
  /**
   * For each limit at most 100 holders who have that limit, the nearest to it first, and then at most 20 others, the
   * largest first. Storage and requests are counted only where they are limited.
   */
  readonly holdings: readonly Holding[];
}
export const HoldingsResponse: MessageType<HoldingsResponse> = message("quorate.HoldingsResponse", {
  header: embedded(1, () => ResponseHeader),
  holdings: repeated(embedded(2, () => Holding)),
});
