import assert from "node:assert/strict";
import { test } from "node:test";
import { ManualPlatform } from "@quorate/platform/simulated";
import { FakeCall } from "../testing/fake-call.ts";
import { type LongRead, LongReads, SLICE_RECORDS } from "./long-reads.ts";

class CountedRead implements LongRead {
  readonly caller: FakeCall | null;
  isWanted = true;
  heldBytes = 0;
  /** The number of time slices that remain. */
  left: number;
  readonly #name: string;
  readonly #heard: string[];

  constructor(name: string, slices: number, heard: string[], caller: FakeCall | null = null) {
    this.caller = caller;
    this.#name = name;
    this.left = slices;
    this.#heard = heard;
  }

  step(): boolean {
    this.#heard.push(this.#name);
    return --this.left > 0;
  }

  abandon(reason: string): void {
    this.#heard.push(`${this.#name} ${reason}`);
  }
}

function withReads(): { world: ManualPlatform; reads: LongReads; heard: string[] } {
  const platform = new ManualPlatform();
  return { world: platform, reads: new LongReads(platform, platform, () => {}), heard: [] };
}

test("long reads run round-robin, one slice per event-loop turn", () => {
  const { world: platform, reads, heard } = withReads();
  for (const [name, slices] of [
    ["a", 3],
    ["b", 1],
    ["c", 4],
  ] as const)
    reads.add(new CountedRead(name, slices, heard));
  assert.deepEqual(heard, []);
  for (let turns = 1; platform.runTurn(); turns++) assert.ok(heard.length <= turns);
  assert.equal(heard.join(" "), "a b c a c a c c");
  assert.equal(reads.count, 0);
});

test("a cancelled read is dropped when it is next scheduled", () => {
  const { world: platform, reads, heard } = withReads();
  const gone = new CountedRead("gone", 100, heard);
  reads.add(gone);
  reads.add(new CountedRead("other", 2, heard));
  platform.runTurn();
  gone.isWanted = false;
  while (platform.runTurn()) {
    // Run until all reads have finished.
  }
  assert.deepEqual(heard, ["gone", "other", "gone gone", "other"]);
});

test("a read that exceeds the memory limit is rejected, and the other reads continue", () => {
  const { world: platform, reads, heard } = withReads();
  const greedy = new CountedRead("greedy", 100, heard);
  const modest = new CountedRead("modest", 3, heard);
  modest.heldBytes = 900 * 1024 * 1024;
  reads.add(modest);
  reads.add(greedy);
  platform.runTurn();
  greedy.step = () => {
    greedy.heldBytes += 100 * 1024 * 1024;
    return true;
  };
  while (platform.runTurn()) {
    // Run until all reads have finished.
  }
  assert.deepEqual(heard, ["modest", "modest", "greedy tooMuch", "modest"]);
  const again = new CountedRead("again", 1, heard);
  again.heldBytes = 1000 * 1024 * 1024;
  reads.add(again);
  platform.runTurn();
  assert.equal(heard.at(-1), "again", "what was held is free again");
});

test("a read beyond the limit is rejected immediately, and no read continues after stop", () => {
  const { world: platform, reads, heard } = withReads();
  for (let i = 0; i < 1000; i++) reads.add(new CountedRead("one of many", 2, heard));
  reads.add(new CountedRead("one too many", 2, heard));
  assert.deepEqual(heard, ["one too many tooMuch"]);
  reads.stop();
  reads.add(new CountedRead("late", 2, heard));
  while (platform.runTurn()) {
    // Nothing is left to do.
  }
  assert.equal(heard.filter((each) => each === "one of many stopped").length, 1000);
  assert.deepEqual([heard.length, heard.at(-1)], [1002, "late stopped"]);
});

test("cancelled reads take neither a slot nor a time slice from other reads", () => {
  const { world: platform, reads, heard } = withReads();
  const gone = Array.from({ length: 1000 }, () => new CountedRead("gone", 2, heard));
  for (const read of gone) reads.add(read);
  for (const read of gone) read.isWanted = false;
  reads.add(new CountedRead("one more", 1, heard));
  assert.equal(reads.count, 1);
  for (const read of gone) read.isWanted = true;
  for (const read of gone.slice(1)) reads.add(read);
  for (const read of gone) read.isWanted = false;
  reads.add(new CountedRead("the last", 1, heard));
  heard.length = 0;
  platform.runTurn();
  platform.runTurn();
  assert.deepEqual(
    heard.filter((each) => each !== "gone gone"),
    ["one more", "the last"],
  );
});

/** A call of this user's, on a connection of its own. */
function callBy(user: string): FakeCall {
  const call = new FakeCall("/t.Test/Read");
  call.state = { user, revision: null };
  return call;
}

test("one user may use all slots until another user needs one, however many connections it has", () => {
  const { world: platform, reads, heard } = withReads();
  for (let i = 0; i < 1500; i++) reads.add(new CountedRead("a", 100, heard, callBy("alice")));
  assert.deepEqual([reads.count, heard.length], [1000, 500]);
  heard.length = 0;
  for (const name of ["b", "c"]) reads.add(new CountedRead(name, 3, heard, callBy(name)));
  assert.deepEqual(heard, ["a tooMuch", "a tooMuch"]);
  heard.length = 0;
  for (let i = 0; i < 20; i++) platform.runTurn();
  assert.equal(
    heard.filter((name) => name !== "a").length,
    6,
    "others get their slices without waiting for a thousand",
  );
});

test("the client that uses the most memory loses a read in favor of other clients", () => {
  const { world: platform, reads, heard } = withReads();
  const held = Array.from({ length: 5 }, () => new CountedRead("a", 100, heard, callBy("alice")));
  for (const read of held) {
    read.heldBytes = 200 * 1024 * 1024;
    reads.add(read);
  }
  const bobs = new CountedRead("b", 2, heard, callBy("bob"));
  bobs.step = () => {
    heard.push("b");
    bobs.heldBytes = 100 * 1024 * 1024;
    return --bobs.left > 0;
  };
  reads.add(bobs);
  for (let i = 0; i < 12; i++) platform.runTurn();
  assert.deepEqual(
    heard.filter((each) => each !== "a"),
    ["b", "a tooMuch", "b"],
  );
});

test("a slice grows with the time that other work has taken since the previous one, up to a limit", () => {
  const platform = new ManualPlatform();
  let nowMs = 1000;
  const reads = new LongReads({ monotonicMs: () => nowMs }, platform, () => {});
  reads.add(new CountedRead("a", 4, []));
  const factors = [0, 10, 1000, 1].map((otherMs) => {
    nowMs += otherMs;
    platform.runTurn();
    return reads.sliceRecords / SLICE_RECORDS;
  });
  assert.deepEqual(factors, [1, 10, 16, 1]);
});

test("any number of responses that are being sent get no other read rejected", () => {
  const { reads, heard } = withReads();
  const stream = new CountedRead("stream", 1, heard);
  reads.resume(stream);
  for (let i = 0; i < 1001; i++) reads.resume(new CountedRead("sending", 1, heard));
  reads.add(stream);
  reads.add(new CountedRead("new", 1, heard));
  assert.deepEqual(heard, []);
});
