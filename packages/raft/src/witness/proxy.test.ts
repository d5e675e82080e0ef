import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLog } from "@quorate/platform";
import { Message, MessageType } from "../message.ts";
import { Role } from "../raft.ts";
import { WitnessProxy } from "./proxy.ts";
import { newWitnessRecord } from "./record.ts";

const IDENTITY = { clusterId: 7n, witnessId: 9n };

const preVoteTo = (id: bigint) => Object.assign(new Message(MessageType.PreVote, id, 1n), { term: 6, logTerm: 5 });

/** Returns the proxy of member 1, which campaigns. Of the other members, only member 2 has started before. */
function campaigning() {
  const responses: Message[] = [];
  const reads: (() => void)[] = [];
  const step = (message: Message) => responses.push(message);
  const raft = {
    id: 1n,
    term: 5,
    lastEntryId: { term: 5, index: 0 },
    lead: 0n,
    role: Role.PreCandidate,
    voters: [1n, 2n, 9n],
    blockOwnRemoval: () => {},
    step,
  };
  const proxy = new WitnessProxy(
    raft as never,
    {
      ...IDENTITY,
      storage: {
        read: (done) => reads.push(() => done(newWitnessRecord(IDENTITY))),
        compareAndSwap: () => assert.fail("the record is written"),
      },
      electionTicks: 10,
      log: silentLog,
      replicatedSequence: () => 0,
      hasRemoved: () => false,
      hasStarted: (id) => id === 2n,
    },
    () => {},
  );
  return { proxy, reads, responses };
}

test("the witness withholds its vote from a starting member that another member has rejected", () => {
  for (const reject of [false, true]) {
    const { proxy, reads, responses } = campaigning();
    proxy.send(preVoteTo(9n));
    proxy.received(Object.assign(new Message(MessageType.PreVoteResp, 1n, 2n), { reject }));
    reads[0]!();
    assert.equal(responses.length, reject ? 0 : 1);
  }
});

test("a rejection before the first read does not reach Raft, but keeps the witness from recording a vote", () => {
  const { proxy, reads, responses } = campaigning();
  const rejection = Object.assign(new Message(MessageType.VoteResp, 1n, 2n), { term: 8, reject: true });
  proxy.send(Object.assign(new Message(MessageType.Vote, 9n, 1n), { term: 5, logTerm: 5 }));
  assert.ok(proxy.mustDrop(rejection));
  proxy.dropped(rejection);
  reads[0]!();
  assert.deepEqual(responses, []);
});

test("a candidate requires a log only of a voter that has started before", () => {
  const [toStarted, toNew] = [preVoteTo(2n), preVoteTo(3n)];
  for (const request of [toStarted, toNew]) campaigning().proxy.annotate(request);
  assert.deepEqual([toStarted.rejectHint, toNew.rejectHint], [2, 0]);
});
