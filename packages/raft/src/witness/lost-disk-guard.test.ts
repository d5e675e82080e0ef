import assert from "node:assert/strict";
import { test } from "node:test";
import { Message, MessageType } from "../message.ts";
import { NO_NODE } from "../types.ts";
import { isVoteRequest, requireLog, showsLostLog, VoteDeferral } from "./lost-disk-guard.ts";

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

test("only a rejected vote or pre-vote begins the deferral, and no later message ends it", () => {
  const { AppResp, PreVoteResp, VoteResp } = MessageType;
  for (const type of [PreVoteResp, VoteResp, AppResp]) {
    for (const reject of [true, false]) {
      const deferral = new VoteDeferral(10);
      deferral.received(Object.assign(new Message(type, 1n, 2n), { reject }));
      deferral.received(new Message(MessageType.PreVote, 1n, 2n));
      assert.equal(deferral.isActive, reject && type !== AppResp);
    }
  }
});

test("a voter needs an entry of some leader, unless the candidate has none either", () => {
  for (const type of [MessageType.PreVote, MessageType.Vote]) {
    const barredTerms = (logTerm: number): number[] => {
      const request = Object.assign(new Message(type, 1n, 2n), { logTerm });
      requireLog(request);
      return [0, 1, 2, 3].filter((lastTerm) => isVoteRequest(request) && showsLostLog(request, lastTerm));
    };
    assert.deepEqual([1, 2, 9].map(barredTerms), [[0], [0, 1], [0, 1]]);
  }
});
