/**
 * The interface through which services tell the audit log what only they know about a request. This is the only file
 * of this directory that a member without an audit log loads.
 */
import type { TxnResult } from "@quorate/mvcc";
import type { ServerCall } from "@quorate/rpc";

/**
 * Collects the facts for the audit line of one client request. The in-process calls that a lock, an election or an HTTP
 * front end makes for a request share that request's object, so they get no lines of their own.
 */
export interface RequestAudit {
  /** True if the request must not be executed while a required audit log is failing. */
  readonly needsLine: boolean;
  /** Reports that a put, range or deletion was executed at `revision`. `deleted` counts a deletion's keys. */
  executed(revision: number, deleted?: number): void;
  /** Reports that a transaction was executed. `result` is borrowed until return. */
  txnExecuted(result: TxnResult): void;
  /** Reports that a watcher was created (`cancelReason` is ""), rejected, or canceled for lack of permission. */
  watchDecided(key: Uint8Array, rangeEnd: Uint8Array, cancelReason: string): void;
  /** Reports the outcome of one request of a LeaseKeepAlive stream, before its response or error is sent. */
  renewalDecided(lease: bigint, outcome: "renewed" | "not found" | "failed"): void;
  innerCallStarted(call: ServerCall): void;
  /** Reports an in-process call's gRPC status. It is not called for an abandoned call. */
  innerCallEnded(call: ServerCall, code: number, message: string): void;
}

/** Names a revoked credential for an audit line, such as "client app (serial 01ab)". A token's `value` is its ID. */
export function revocationText({ label, kind, value }: Readonly<Record<"label" | "kind" | "value", string>>): string {
  return `${label} (${kind} ${value})`.trimStart();
}

/**
 * Returns the audit state of the client request that `call` serves. It is undefined without an audit log, and for a
 * plain put or read, whose state is a number (key-slots.ts).
 */
export function auditOf(call: Pick<ServerCall, "audit">): RequestAudit | undefined {
  return typeof call.audit === "object" ? (call.audit as RequestAudit) : undefined;
}
