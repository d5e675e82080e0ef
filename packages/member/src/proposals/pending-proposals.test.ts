import assert from "node:assert/strict";
import { test } from "node:test";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { RequestIds } from "../consensus/request-ids.ts";
import { rememberCaller } from "../interceptors/caller-identity.ts";
import { FULL_QUEUE_LIMITS } from "../queue-limits.ts";
import { ApplyResult } from "../state-machine/apply-result.ts";
import { FakeCall } from "../testing/fake-call.ts";
import { PendingProposal, PendingProposals, type ProposalHandler, ProposalLimiter } from "./pending-proposals.ts";

class Heard implements ProposalHandler {
  readonly failures: string[] = [];
  applied(): void {}
  failed(pending: PendingProposal, error: string): void {
    this.failures.push(`${pending.idLow} ${error}`);
  }
}

function pendingOf(id: number, startedMs: number, sizeBytes: number, handler: ProposalHandler): PendingProposal {
  const pending = new PendingProposal(id, handler, null, startedMs, null);
  pending.data = new Uint8Array(sizeBytes);
  return pending;
}

test("each proposal can be taken once, and an unknown ID returns nothing", () => {
  const pendings = new PendingProposals();
  const one = pendingOf(1000, 0, 5, new Heard());
  pendings.add(one);
  assert.equal(pendings.take(1001), undefined);
  // This ID maps to the same slot of the ring.
  assert.equal(pendings.take(1000 + 1024), undefined);
  assert.equal(pendings.take(1000), one);
  assert.equal(pendings.take(1000), undefined);
  assert.deepEqual([pendings.count, pendings.sizeBytes], [0, 0]);
});

// covers: RA-19, QU-04
test("the ring behaves like a Map for any order of additions and removals", () => {
  for (let seed = 0; seed < sweep({ quick: 6, thorough: 30 }); seed++) {
    const random = new SeededRandom(seed);
    const handler = new Heard();
    const pendings = new PendingProposals();
    const twin = new Map<number, PendingProposal>();
    let id = random.below(2 ** 31) * 1000;
    let nowMs = 0;
    for (let step = 0; step < 6000; step++) {
      const choice = random.below(100);
      if (choice < 55) {
        id += 1 + random.below(3);
        const pending = pendingOf(id, nowMs, random.below(100), handler);
        pendings.add(pending);
        twin.set(id, pending);
      } else if (choice < 98) {
        const wanted = id - random.below(step % 2000 < 1000 ? 10 : 4000);
        assert.equal(pendings.take(wanted), twin.get(wanted));
        twin.delete(wanted);
      } else if (choice === 98) {
        nowMs += random.below(50);
      } else if (random.below(4) === 0) {
        const before = nowMs - 300;
        const late = [...twin.values()].filter((each) => each.startedMs < before);
        handler.failures.length = 0;
        assert.equal(
          pendings.expire(before, () => "Timeout"),
          late.length,
        );
        assert.deepEqual(
          handler.failures,
          late.map((each) => `${each.idLow} Timeout`),
        );
        for (const each of late) {
          assert.equal(each.isAbandoned, true);
          twin.delete(each.idLow);
        }
      }
      assert.equal(pendings.count, twin.size);
    }
    let sizeBytes = 0;
    for (const each of twin.values()) sizeBytes += each.data.length;
    assert.equal(pendings.sizeBytes, sizeBytes);
    pendings.failAll("Stopped");
    assert.deepEqual([pendings.count, pendings.sizeBytes], [0, 0]);
  }
});

test("a proposal added while others are being failed is not failed with them", () => {
  const pendings = new PendingProposals();
  const handler: ProposalHandler = {
    applied: () => {},
    failed: () => pendings.add(pendingOf(2000, 500, 0, handler)),
  };
  pendings.add(pendingOf(1000, 0, 0, handler));
  assert.equal(
    pendings.expire(100, () => "Timeout"),
    1,
  );
  assert.equal(pendings.count, 1);
  assert.notEqual(pendings.take(2000), undefined);
});

test("request IDs ascend, never repeat, differ between members, and continue above those from before a restart", () => {
  const first = new RequestIds(0xabcd_0000_0000_1234n, 1_700_000_000_000);
  assert.equal(first.high, 0x1234);
  let last = 0;
  for (let i = 0; i < 1000; i++) {
    const id = first.next();
    assert.ok(id > last && id < 2 ** 48);
    last = id;
  }
  // 1000 IDs in 4 ms is about the highest rate that still allows an immediate restart.
  const second = new RequestIds(0xabcd_0000_0000_1234n, 1_700_000_000_004);
  assert.ok(second.next() > last);
});

// covers: LE-09
test("a lease id that the server chooses is a positive int64", () => {
  for (const memberId of [0n, 1n, 0xffffn, 0x8000n, 2n ** 64n - 1n]) {
    const id = new RequestIds(memberId, 1_700_000_000_000).nextLeaseId();
    assert.ok(id > 0n && id < 2n ** 63n);
  }
});

test("an apply result keeps nothing from the previous entry", () => {
  const outcome = new ApplyResult();
  const fresh = JSON.stringify({ ...new ApplyResult(), leaseId: "0" });
  outcome.error = "Compacted";
  outcome.revision = 5;
  outcome.leaseId = 3n;
  outcome.leaseTtlSeconds = 4;
  outcome.alarms = [{ memberId: 1n, alarm: 1 }];
  outcome.reset();
  assert.equal(JSON.stringify({ ...outcome, leaseId: outcome.leaseId.toString() }), fresh);
});

const MIB = 1024 * 1024;

class Fixture {
  readonly pending = new PendingProposals();
  readonly places = new ProposalLimiter(this.pending, FULL_QUEUE_LIMITS.pendingBytes);
  readonly #failed = { applied: () => {}, failed: () => {} };
  #id = 0;

  /** Writes until the client is rejected. Returns the number of admitted writes. */
  fill(client: () => FakeCall, sizeBytes: number): number {
    const data = Buffer.alloc(sizeBytes);
    for (let admitted = 0; ; admitted++) {
      const call = client();
      if (!this.places.admits(call, sizeBytes)) return admitted;
      const pending = new PendingProposal(++this.#id, this.#failed, call, 0, null);
      pending.data = data;
      this.pending.add(pending);
    }
  }
}

/** Returns a call of this user on its own connection. */
function callOf(user: string): FakeCall {
  const call = new FakeCall("/put");
  rememberCaller(call, { user, revision: null });
  return call;
}

for (const [what, sizeBytes, most] of [
  ["small", 100, 200_000],
  ["large", MIB, 192],
] as const) {
  test(`a user who fills the queue with ${what} writes, over any number of connections, is rejected while other users continue`, () => {
    const fixture = new Fixture();
    assert.equal(
      fixture.fill(() => callOf("alice"), sizeBytes),
      (most / 8) * 7,
    );
    const bobs = fixture.fill(() => callOf("bob"), sizeBytes);
    const carols = fixture.fill(() => callOf("carol"), sizeBytes);
    assert.ok(bobs >= 1 && carols >= 1 && bobs + carols < most / 32, `${bobs} and ${carols}`);
    fixture.places.forget();
    assert.deepEqual(
      ["alice", "bob"].map((user) => fixture.fill(() => callOf(user), sizeBytes)),
      [0, 0],
      "what they hold counts, whenever it is counted",
    );
  });
}

test("without auth, the client that fills the queue is identified by its connection", () => {
  const fixture = new Fixture();
  const flood = new FakeCall("/put");
  fixture.fill(() => flood, MIB);
  assert.equal(fixture.places.admits(flood, 100), false);
  assert.equal(fixture.places.admits(new FakeCall("/put"), MIB), true);
});

test("a write into an empty queue may have any size", () => {
  assert.equal(new Fixture().places.admits(callOf("alice"), 300 * MIB), true);
});
