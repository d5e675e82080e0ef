import assert from "node:assert/strict";
import { test } from "node:test";
import { Message, MessageType } from "../message.ts";
import { Role } from "../raft.ts";
import { QuorumMonitor } from "./quorum-monitor.ts";

/** Returns a leader of term 5 with 100 entries, of which its only follower has `match`. */
function leading(match: number) {
  const matchOf = (id: bigint) => (id === 1n ? 100 : match);
  const raft = { id: 1n, term: 5, role: Role.Leader, voters: [1n, 2n, 9n], lastIndex: 100, matchOf };
  const monitor = new QuorumMonitor(raft as never, 9n, 10);
  /** Before each tick, the follower sends one message and stores `entryCount` entries. */
  const needsWitnessAfter = (ticks: number, type: MessageType, { term = 5, entryCount = 0 } = {}) => {
    for (let tick = 0; tick < ticks; tick++) {
      match = Math.min(100, match + entryCount);
      monitor.received(Object.assign(new Message(type, 1n, 2n), { term }));
      monitor.tick();
    }
    return monitor.needsWitness;
  };
  return { needsWitnessAfter };
}

test("neither a campaign nor a message of an earlier term shows a responsive member", () => {
  assert.ok(!leading(100).needsWitnessAfter(6, MessageType.HeartbeatResp));
  assert.ok(leading(100).needsWitnessAfter(6, MessageType.PreVote, { term: 6 }));
  assert.ok(leading(100).needsWitnessAfter(6, MessageType.Heartbeat, { term: 4 }));
});

test("a leader does not need the witness for a slow member that makes progress", () => {
  assert.ok(!leading(0).needsWitnessAfter(90, MessageType.AppResp, { entryCount: 1 }));
});

test("a leader needs the witness from a member's stall until that member has caught up", () => {
  const { needsWitnessAfter } = leading(0);
  assert.ok(needsWitnessAfter(11, MessageType.HeartbeatResp));
  assert.ok(needsWitnessAfter(99, MessageType.AppResp, { entryCount: 1 }));
  assert.ok(!needsWitnessAfter(10, MessageType.AppResp, { entryCount: 1 }));
});
