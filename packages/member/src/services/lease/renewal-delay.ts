/**
 * Deducts the delay of a slow renewal from the TTL that its client is told.
 *
 * A renewal guarantees the full TTL from a moment before its response: the start of the round that confirmed the
 * leader, or the moment at which a follower forwarded it. Right after that moment, a new leader may be elected and start
 * its own timer, or the leader's response may hang in the network. etcd's Go client counts the TTL from the arrival of
 * the response, so with the full TTL it would keep its lock after the lease was revoked.
 *
 *   round begins, or forwarded      response
 *        ├───────── delay ─────────────┼─────── reported TTL ───────┤
 *        ├───────────────────── granted TTL ────────────────────────┤ no leader expires the lease before this
 *
 * The first half election timeout is not deducted, so that a healthy cluster reports the granted TTL. A new leader
 * adds more than that to every lease. Under the same leader, a client may overestimate its lease by the time that the
 * response travels: at most that half timeout between the members, plus the way to the client, which no member sees.
 */
import type { RoundStart } from "../../consensus/read-index-batcher.ts";
import type { MemberOptions } from "../../member-options.ts";
import type { KeepAliveOutcome } from "../../peers/peer-requests.ts";

type DelayOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs">;

/** The moment from which a renewal's full TTL is guaranteed, by the monotonic clock and the wall clock. */
export type RenewalStart = Pick<RoundStart, "startedMs" | "startedWallMs">;

export function startingNow({ clock }: DelayOptions): RenewalStart {
  return { startedMs: clock.monotonicMs(), startedWallMs: clock.wallMs() };
}

/**
 * Returns the whole seconds to deduct. Returns Infinity if the clocks disagree about the delay, because the machine was
 * suspended or its wall clock was set. The renewal is then repeated.
 */
export function delaySecondsSince(start: RenewalStart, { clock, electionTicks, heartbeatMs }: DelayOptions): number {
  const toleratedMs = (electionTicks * heartbeatMs) / 2;
  const delayMs = clock.monotonicMs() - start.startedMs;
  const wallDelayMs = clock.wallMs() - start.startedWallMs;
  if (Math.abs(wallDelayMs - delayMs) > toleratedMs / 2) return Number.POSITIVE_INFINITY;

  return Math.max(0, Math.ceil((delayMs - toleratedMs) / 1000));
}

/**
 * Returns the TTL to report. Returns null if nothing is left of it: the renewal must be repeated, because 0 would tell
 * the client that the lease is gone.
 */
export function ttlAfterDelay(ttlSeconds: number, delaySeconds: number): number | null {
  if (ttlSeconds === 0) return 0;
  return ttlSeconds > delaySeconds ? ttlSeconds - delaySeconds : null;
}

/** Deducts the delay from the leader's response to a batch, and cuts it off at the first renewal to be repeated. */
export function outcomeAfterDelay(outcome: KeepAliveOutcome, delaySeconds: number): KeepAliveOutcome {
  if (outcome.kind !== "renewed" || delaySeconds === 0) return outcome;

  const ttlSeconds = ttlAfterDelay(outcome.ttlSeconds, delaySeconds);
  if (ttlSeconds === null) return { kind: "timed out" };

  const furtherTtlsSeconds: number[] = [];
  for (const granted of outcome.furtherTtlsSeconds ?? []) {
    const left = ttlAfterDelay(granted, delaySeconds);
    if (left === null) break;
    furtherTtlsSeconds.push(left);
  }
  return { kind: "renewed", ttlSeconds, furtherTtlsSeconds };
}
