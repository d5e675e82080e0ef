import assert from "node:assert/strict";
import { test } from "node:test";
import { Judgment, type VoterEvidence } from "./judgment.ts";

const PEERS: Record<string, VoterEvidence> = {
  serving: { vitals: { isServing: true, isImpaired: false }, isSilent: false },
  slow: { vitals: { isServing: false, isImpaired: false }, isSilent: false },
  impaired: { vitals: { isServing: false, isImpaired: true }, isSilent: false },
  silent: { vitals: null, isSilent: true },
  exited: { vitals: null, isSilent: false },
};

/** A member with an election timeout of one second. */
class Judged {
  peers = "serving serving";
  dropsLargePackets = false;
  isStarved = false;
  isLeader = false;
  readonly #judgment = new Judgment(1000);
  #nowMs = 0;

  tick(delayMs: number, afterMs = 100) {
    const names = this.peers.split(" ").filter((name) => name !== "");
    const voters = names.flatMap((name) => PEERS[name] ?? []);
    const { dropsLargePackets, isStarved, isLeader } = this;
    this.#nowMs += afterMs;
    this.#judgment.update(
      { delayMs, dropsLargePackets, isStarved, isLeader, voters, voteCount: 1 + names.length },
      this.#nowMs,
    );
    return this.#judgment.verdict;
  }

  stall(lengthMs: number) {
    for (let ms = 100; ms < lengthMs; ms += 100) this.tick(ms);
    return this.tick(lengthMs);
  }

  /** Returns the seconds until the member is fit, at most 100. */
  recover(delayMs = 0): number {
    let ticks = 1;
    while (this.tick(delayMs) !== "fit" && ticks < 1000) ticks++;
    return ticks / 10;
  }
}

test("a stall makes a member unfit after four election timeouts, and so do four waits of one", () => {
  assert.equal(new Judged().stall(3900), "fit");
  assert.equal(new Judged().stall(4000), "unfit");

  const lossy = new Judged();
  assert.deepEqual(
    [1, 2, 3, 4].map(() => lossy.stall(1000)),
    ["fit", "fit", "fit", "unfit"],
  );
});

test("neither endless waits below an election timeout nor one long pause of the process count against a member", () => {
  const member = new Judged();
  for (let i = 0; i < 100; i++) assert.equal(member.stall(900), "fit");
  assert.equal(member.tick(60_000, 60_000), "fit");
});

for (const [peers, verdict] of [
  ["", "impaired"],
  ["serving", "impaired"],
  ["serving witness", "unfit"],
  ["silent witness", "unfit"],
  ["exited witness", "impaired"],
  ["serving silent", "unfit"],
  ["silent silent", "unfit"],
  ["serving slow", "impaired"],
  ["impaired silent", "impaired"],
  ["silent exited", "impaired"],
  ["exited exited", "impaired"],
  ["serving serving serving impaired", "unfit"],
  ["serving serving impaired impaired", "impaired"],
  ["silent silent silent impaired", "unfit"],
] as const) {
  test(`a stalled member beside [${peers}] is ${verdict}`, () => {
    const member = new Judged();
    member.peers = peers;
    assert.equal(member.stall(5000), verdict);
  });
}

test("an unfit member takes clients again when a second member is impaired, but not for that member's brief delay", () => {
  const member = new Judged();
  member.stall(5000);
  member.peers = "serving slow";
  assert.equal(member.tick(5100), "unfit");
  member.peers = "serving impaired";
  assert.equal(member.tick(5200), "impaired");
});

test("a member that takes over with the witness serves at once, although its peer stays silent", () => {
  const member = new Judged();
  member.peers = "silent witness";
  member.stall(5000);
  member.isLeader = true;
  assert.equal(member.tick(0), "impaired");
});

test("hiccups that would not make a distant member unfit do not keep it so", () => {
  const member = new Judged();
  member.stall(5000);
  for (let round = 0; round < 2; round++) {
    member.stall(1200);
    for (let i = 0; i < 68; i++) member.tick(300);
  }
  assert.equal(member.tick(300), "fit");
});

test("the last member to recover from a common outage does not become unfit", () => {
  const member = new Judged();
  member.peers = "impaired impaired";
  member.stall(5000);
  member.peers = "serving serving";
  assert.equal(member.tick(0), "impaired");
});

test("the probation doubles with each relapse up to a limit, and is short again after a calm time", () => {
  const member = new Judged();
  const probation = () => member.stall(4000) === "unfit" && member.recover();
  assert.deepEqual(Array.from({ length: 7 }, probation), [1, 2, 4, 8, 16, 32, 32]);
  member.tick(0, 30_000);
  assert.equal(probation(), 1);
});

test("a distant member recovers too, but not one that still drops large packets", () => {
  const member = new Judged();
  member.stall(4000);
  assert.equal(member.recover(300), 7);
  member.stall(4000);
  member.dropsLargePackets = true;
  assert.equal(member.recover(), 100);
});

test("a starved member is readmitted later than another, but is not kept out by waits that count as fit", () => {
  const secondsOf = (isStarved: boolean, delayMs: number): number => {
    const judged = Object.assign(new Judged(), { isStarved });
    assert.equal(judged.stall(4000), "unfit");
    return Math.round(judged.recover(delayMs));
  };
  assert.deepEqual([secondsOf(false, 0), secondsOf(true, 0)], [1, 3]);
  assert.deepEqual([secondsOf(false, 600), secondsOf(true, 600)], [7, 22]);
});

test("a member whose ticks come five seconds apart is unfit at the second", () => {
  const judged = new Judged();
  assert.deepEqual([judged.tick(0), judged.tick(5000, 5000), judged.tick(5000, 5000)], ["fit", "fit", "unfit"]);
});
