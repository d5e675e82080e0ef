import assert from "node:assert/strict";
import { test } from "node:test";
import { ERRORS, type ErrorKind } from "@quorate/api";
import { RpcError, StatusCode } from "@quorate/rpc";
import * as errors from "../errors.ts";
import { readEndpoints } from "./endpoints.ts";
import { ConnectionProblem, connectionProblem, retryDecisionFor, toStoreError } from "./error-mapping.ts";

function etcdError(kind: ErrorKind): RpcError {
  return new RpcError(ERRORS[kind].code, ERRORS[kind].message);
}

test("each RPC error maps to the right error class", () => {
  const classes: [ErrorKind, new (message: string, details: errors.StoreErrorDetails) => errors.StoreError, boolean][] =
    [
      ["NoLeader", errors.UnavailableError, true],
      ["TooManyRequests", errors.UnavailableError, true],
      ["Timeout", errors.UnavailableError, true],
      ["ContextDeadlineExceeded", errors.TimeoutError, true],
      ["Compacted", errors.CompactedError, false],
      ["NoSpace", errors.NoSpaceError, false],
      ["LeaseNotFound", errors.NotFoundError, false],
      ["PermissionDenied", errors.AccessError, false],
      ["AuthFailed", errors.AccessError, false],
      ["UserEmpty", errors.AccessError, false],
      ["RequestTooLarge", errors.StoreError, false],
    ];
  for (const [kind, expected, retryable] of classes) {
    const cause = etcdError(kind);
    const error = toStoreError(cause, "http://a:2379", false);
    assert.equal(error.constructor, expected, kind);
    assert.equal(error.retryable, retryable, kind);
    assert.equal(error.cause, cause);
    assert.equal(error.endpoint, "http://a:2379");
  }
});

test("a write that may have reached the Raft log is never retried", () => {
  const certain = new Set<ErrorKind>();
  for (const kind of Object.keys(ERRORS) as ErrorKind[]) {
    const { isTransient, isNotApplied } = retryDecisionFor(etcdError(kind));
    if (isTransient && isNotApplied) certain.add(kind);
  }
  const beforeTheLog = ["NoLeader", "NotSupportedForLearner", "NotCapable", "TooManyRequests", "ProposalDropped"];
  const byTheState = ["AuthOldRevision", "InvalidAuthToken", "UserEmpty"];
  assert.deepEqual([...certain].sort(), [...beforeTheLog, ...byTheState, "LeaderChanged"].sort());
});

test("an error relayed by the Lock service leaves the outcome unknown", () => {
  const error = new RpcError(StatusCode.Unknown, ERRORS.NoLeader.message);
  assert.equal(retryDecisionFor(error).isNotApplied, false);
});

test("an error text that is not etcd's leaves a write's outcome unknown, unless the member never received the write", () => {
  const write = (code: number, text: string): errors.StoreError => toStoreError(new RpcError(code, text), "", true);
  assert.ok(write(StatusCode.Unavailable, "connection closed") instanceof errors.UnknownOutcomeError);
  assert.ok(write(StatusCode.Internal, "stream terminated") instanceof errors.UnknownOutcomeError);
  const tooLarge = "grpc: received message larger than max (2000000 vs. 1572864)";
  assert.ok(!(write(StatusCode.ResourceExhausted, tooLarge) instanceof errors.UnknownOutcomeError));
  assert.ok(!(write(StatusCode.Unimplemented, "unknown service") instanceof errors.UnknownOutcomeError));
  const unseen = new RpcError(StatusCode.Unavailable, "connect ECONNREFUSED");
  unseen.isUnseen = true;
  assert.ok(toStoreError(unseen, "", true) instanceof errors.UnavailableError);
});

test("a write that a member had no memory to receive was not applied, and is retried at that member", () => {
  const error = new RpcError(StatusCode.Unavailable, "grpc: too many incomplete messages are buffered");
  const { isNotApplied, isTransient, leaves } = retryDecisionFor(error);
  assert.deepEqual({ isNotApplied, isTransient, leaves }, { isNotApplied: true, isTransient: true, leaves: false });
  assert.ok(toStoreError(error, "", true) instanceof errors.UnavailableError);
});

const CLOSED = new RpcError(StatusCode.Unavailable, "the connection was closed");

function problem(address: string, socketError: Error | null): ConnectionProblem {
  const error = connectionProblem(readEndpoints(address)[0]!, socketError, CLOSED);
  assert.ok(error instanceof ConnectionProblem);
  return error;
}

/** Returns Node's error for a TLS alert that it detects during a write. */
function refusedWrite(alert: string): Error {
  const message = `write EPROTO 80FC:error:0A000460:SSL routines:ssl3_read_bytes:${alert}:../ssl/record/rec_layer_s3.c:1601:SSL alert\n`;
  return Object.assign(new Error(message), { code: "EPROTO" });
}

test("a rejected TLS handshake is explained, however Node reports it", () => {
  const { message, isPermanent } = problem("https://a", refusedWrite("tlsv1 alert no application protocol"));
  assert.equal(message, "the server there speaks no HTTP/2, so it is no member (tlsv1 alert no application protocol)");
  assert.ok(isPermanent);
  const refused = problem("https://a", refusedWrite("tlsv13 alert certificate required"));
  assert.match(refused.message, /asks for a client's certificate; pass one as tls\.cert and tls\.key/);
  assert.ok(refused.isPermanent);
});

test("the error for a connection closed without a response suggests what may be misconfigured", () => {
  assert.match(problem("https://a", null).message, /it does not accept the one in tls\.cert/);
  assert.match(problem("http://a", null).message, /if it expects TLS, write https:\/\//);
});
