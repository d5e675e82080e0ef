import assert from "node:assert/strict";
import { test } from "node:test";
import { peerRoleOf } from "./peer-role.ts";

test("only a member certificate for a voter's address proves a voter", () => {
  const voters = [{ peerUrls: ["https://a:2380"] }, { peerUrls: ["https://b:2380", "https://10.0.0.2:2380"] }];
  const roleOf = (host: string, isObserver: boolean): string =>
    peerRoleOf({ isObserver, isFor: (each) => each === host }, voters);
  assert.equal(roleOf("10.0.0.2", false), "voter");
  assert.equal(roleOf("c", false), "member");
  assert.equal(roleOf("a", true), "observer");
});
