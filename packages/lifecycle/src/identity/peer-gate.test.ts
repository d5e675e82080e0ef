import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { type Claim, encodeClaim } from "./identity-header.ts";
import { PeerGate } from "./peer-gate.ts";
import { identityOn, newDisk } from "./testing/identities.ts";

const ID = 2n;
const OLD = "https://10.0.0.2:2380";
const NEW = "https://10.0.1.2:2380";

function claim(process: string, more: Partial<Claim> = {}): string {
  return encodeClaim({ process, number: 0, historyId: "c", peerUrl: OLD, ...more });
}

function scene(disk = newDisk()) {
  const seen = {
    answers: null as string | null,
    askedCount: 0,
    openCount: 0,
    moved: 0,
    met: [] as string[],
    duplicateOf: "",
  };
  const identity = identityOn(disk);
  const gate: PeerGate = new PeerGate(identity, {
    isRemoved: (id) => id === 9n,
    processAt: async () => {
      seen.askedCount++;
      return seen.answers;
    },
    metHistory: (url) => void seen.met.push(url),
    mayJoinHistory: () => true,
    duplicate: (url) => {
      seen.duplicateOf = url;
    },
  });
  gate.attach({
    disconnect: () => {
      for (; seen.openCount > 0; seen.openCount--) gate.streamClosed(ID);
    },
    moved: () => void seen.moved++,
  });
  const dial = (header: string, url = OLD): boolean => gate.acceptsStream(ID, header, url) && ++seen.openCount > 0;
  const judge = (header: string, url = OLD): string => gate.judgeRequest(ID, header, url).kind;
  return { gate, seen, dial, judge };
}

test("a second process counts as a duplicate only after the first has responded again", async () => {
  const { gate, seen, dial, judge } = scene();
  dial(claim("a"));
  assert.deepEqual([judge(claim("b")), judge(claim("b")), seen.askedCount], ["undecided", "undecided", 1]);
  await setImmediate();
  seen.answers = "a";
  assert.equal(judge(claim("b")), "undecided");
  await setImmediate();
  assert.deepEqual(gate.judgeRequest(ID, claim("b"), OLD), { kind: "duplicate", peerUrl: OLD });
  assert.deepEqual([judge(claim("a")), seen.openCount], ["admitted", 1]);
});

test("a member that has restarted is admitted although its old stream seems open", async () => {
  const { seen, dial, judge } = scene();
  dial(claim("a"));
  seen.answers = "b";
  judge(claim("b"));
  await setImmediate();
  assert.deepEqual([seen.openCount, judge(claim("b"))], [0, "admitted"]);
});

test("the process at the member's peer URL displaces any other", () => {
  const { seen, dial, judge } = scene();
  assert.equal(judge(claim("b")), "admitted");
  assert.equal(dial(claim("a")), true);
  assert.equal(judge(claim("b")), "undecided");
  assert.deepEqual([dial(claim("c")), seen.openCount], [true, 1]);
});

test("a later incarnation permanently replaces the earlier one", () => {
  const disk = newDisk();
  const { gate, seen, dial, judge } = scene(disk);
  dial(claim("a"));
  assert.equal(judge(claim("b", { number: 1, peerUrl: NEW })), "admitted");
  assert.deepEqual([seen.openCount, seen.moved, gate.urlsOf(ID, [OLD])], [0, 1, [NEW, OLD]]);

  const restarted = scene(disk);
  assert.deepEqual(restarted.gate.judgeRequest(ID, claim("c"), OLD), { kind: "duplicate", peerUrl: NEW });
  assert.equal(restarted.dial(claim("c")), false);
  assert.equal(restarted.judge(claim("d", { number: 1, peerUrl: "https://10.0.2.2:2380" })), "duplicate");
  assert.deepEqual(
    [restarted.judge("", OLD), restarted.judge("", NEW)],
    ["duplicate", "admitted"],
    "a member without a claim",
  );
});

test("a removed member leaves no record", () => {
  const { gate } = scene();
  gate.judgeRequest(9n, claim("a", { number: 1, peerUrl: NEW }), NEW);
  assert.deepEqual(gate.urlsOf(9n, [OLD]), [OLD]);
});

test("a member of another history is rejected, and one that knows none is admitted", () => {
  const { gate, seen, dial, judge } = scene();
  assert.deepEqual(
    [judge(claim("a", { historyId: "d" })), dial(claim("a", { historyId: "d" }))],
    ["otherHistory", false],
  );
  assert.deepEqual([judge(claim("a", { historyId: "" })), judge("")], ["admitted", "admitted"]);
  gate.dialRejected(NEW, claim("a"), "");
  gate.dialRejected(NEW, claim("a", { historyId: "d" }), "");
  assert.deepEqual([seen.met, seen.duplicateOf], [[OLD, NEW], ""]);
  gate.dialRejected(OLD, claim("a"), NEW);
  assert.equal(seen.duplicateOf, NEW);
});
