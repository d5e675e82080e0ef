import assert from "node:assert/strict";
import { test } from "node:test";
import {
  ClosedError,
  NotFoundError,
  StoreError,
  UnavailableError,
  UnknownOutcomeError,
} from "@quorate/client/internal-api";
import {
  ClientClosedError,
  castGrpcError,
  castGrpcErrorMessage,
  EtcdError,
  EtcdLeaseInvalidError,
  EtcdPermissionDeniedError,
  GRPCInvalidArgumentError,
  GRPCUnavailableError,
  isRecoverableError,
} from "./errors.ts";

test("an error's class follows etcd's text, or else the gRPC status, and it has a cause", () => {
  const cause = new NotFoundError("etcdserver: requested lease not found", { code: "NOT_FOUND" });
  const error = castGrpcError(cause);
  assert.ok(error instanceof EtcdLeaseInvalidError);
  assert.deepEqual(
    [error.name, error.message, error.cause],
    ["EtcdLeaseInvalidError", `5 NOT_FOUND: ${cause.message}`, cause],
  );
  const empty = castGrpcError(new StoreError("etcdserver: key is not provided", { code: "INVALID_ARGUMENT" }));
  assert.ok(empty instanceof GRPCInvalidArgumentError);
  assert.ok(castGrpcError(new ClosedError(), "KV.put") instanceof ClientClosedError);
});

test("an abort reason is passed through unchanged", () => {
  const reason = new Error("enough");
  assert.equal(castGrpcError(reason), reason);
});

test("a write with an unknown outcome is not recoverable", () => {
  const details = { code: "UNAVAILABLE" } as const;
  const isRecoverable = (error: StoreError): boolean => isRecoverableError(castGrpcError(error));
  assert.ok(castGrpcError(new UnknownOutcomeError("lost", details)) instanceof GRPCUnavailableError);
  assert.equal(isRecoverable(new UnavailableError("nobody there", details)), true);
  assert.equal(isRecoverable(new UnknownOutcomeError("lost", details)), false);
});

test("an error text maps to its class", () => {
  const refused = castGrpcErrorMessage("Watcher canceled: etcdserver: permission denied");
  assert.ok(refused instanceof EtcdPermissionDeniedError);
  assert.equal(castGrpcErrorMessage("something else").constructor, EtcdError);
});
