import assert from "node:assert/strict";
import { test } from "node:test";
import { authorOf, type RevisionMetadata } from "./revision-metadata.ts";

test("a version without a user shows whether the user was absent, unknown or withheld", () => {
  const time = "2026-12-24T17:00:00.000Z";
  const expected: [RevisionMetadata, string][] = [
    [{ time, user: "ann", address: "10.0.0.7", request: "txn" }, "ann: txn from 10.0.0.7"],
    [{ time, address: "local", request: "lease-revoke" }, "not logged in: lease revoked from a Unix socket"],
    [{ time, request: "delete" }, "hidden from you: delete"],
    [{ time, request: "lease-expiry" }, "nobody: lease expired"],
    [{ user: "ann", request: "put" }, "ann: put from unknown address"],
    [{ request: "put" }, "unknown: put"],
    [{}, "unknown: "],
  ];
  for (const [stamp, wanted] of expected) {
    const { user, note, details } = authorOf(stamp);
    assert.equal(`${user ?? note}: ${details}`, wanted);
  }
});
