/**
 * The rule by which an overloaded member sheds load (decision 0023): a request may spend a third of its time in queues.
 * One that would wait longer is refused with "too many requests", before it has any effect. Without the rule, a queue
 * grows until each request is served just after its client has given up.
 *
 * The rule is asked at each place where requests queue, and hits only the clients whose requests these are:
 *
 *   a connection's unread requests   admission.ts                        that connection
 *   the scheduler of listings        responses/request-scheduler.ts      that connection
 *   writes that wait for Raft        proposals/pending-proposals.ts      those with more than an equal share
 *
 * Keep-alives and watches are bidirectional streams, which are never refused. Raft's messages pass through none of these queues.
 */
import type { ServerCall } from "@quorate/rpc";

const WAITING_SHARE = 1 / 3;
/**
 * A longer timeout, or none, counts as this long. Keep-alives wait behind the requests on their connection, and a lease
 * of 10 s survives a third of this time.
 */
const TIMEOUT_MS_MAX = 10_000;

/** Returns how long a call that the member has read at `readMs` may wait in all queues together. */
export function waitLimitMs({ deadlineMs }: Pick<ServerCall, "deadlineMs">, readMs: number): number {
  return WAITING_SHARE * Math.min(deadlineMs - readMs, TIMEOUT_MS_MAX);
}
