import assert from "node:assert/strict";
import { test } from "node:test";
import { Message, MessageType } from "../message.ts";
import { NO_NODE } from "../types.ts";
import { VoteDeferral } from "./lost-disk-guard.ts";

const REJECTION = Object.assign(new Message(MessageType.PreVoteResp, 1n, 2n), { reject: true });

test("a starting member that is rejected goes without the witness for four election timeouts, once", () => {
  const deferral = new VoteDeferral(10);
  for (let i = 0; i < 100; i++) deferral.tick(NO_NODE);
  assert.ok(!deferral.isActive);
  for (let i = 0; i < 100; i++) {
    deferral.received(REJECTION);
    assert.equal(deferral.isActive, i < 40);
    deferral.tick(NO_NODE);
  }
});

test("a rejection does not delay the failover of a member that has known a leader", () => {
  const deferral = new VoteDeferral(10);
  deferral.tick(2n);
  deferral.received(REJECTION);
  assert.ok(!deferral.isActive);
});
