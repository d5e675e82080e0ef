import assert from "node:assert/strict";
import { test } from "node:test";
import { type Change, type MemberState, memberStatesOf, planOf, removesLastKnownVoter } from "./membership-plan.ts";
import type { ClusterReport } from "./report.ts";

/**
 * Builds members a, b, c … from one letter each: L leader, v voter, d voter that is down, l caught-up learner, s
 * unstarted learner, u unfit voter.
 */
function seats(word: string): MemberState[] {
  return [...word].map((letter, i) => {
    const name = "abcdefg"[i]!;
    const isReachable = "Lvlu".includes(letter);
    const roles = { isLearner: "ls".includes(letter), isLeader: letter === "L", isUnfit: letter === "u" };
    return { id: name, name, peerUrls: [url(name)], ...roles, isReachable, isCaughtUp: isReachable };
  });
}

const url = (host: string) => `http://${host}:2380`;

function reported(word: string, comes: string, goes: string, more: Partial<Change> = {}): string[] {
  const { steps, refusal } = planOf(seats(word), { toAdd: [...comes].map(url), toRemove: [...goes], ...more });
  return [...steps.map(({ text }) => text), ...(refusal === null ? [] : [refusal])];
}

test("a dead voter is removed after its replacement has caught up, and before the replacement is promoted", () => {
  assert.deepEqual(reported("Ldv", "x", "b"), [
    "add x as a learner, which has no vote",
    "wait until x has caught up",
    "remove b: after this step 2 of 2 voters answer, and 2 are needed",
    "give x its vote: after this step 3 of 3 voters answer, and 2 are needed",
  ]);
});

test("a leaving leader stays a voter until its replacement is promoted, and transfers leadership first", () => {
  assert.deepEqual(reported("Lvv", "x", "a").slice(2), [
    "give x its vote: after this step 4 of 4 voters answer, and 3 are needed",
    "hand leadership from a to b",
    "remove a: after this step 3 of 3 voters answer, and 2 are needed",
  ]);
});

test("a member is removed first if its replacement needs its address, or if the cluster cannot add a learner while it is down", () => {
  assert.match(reported("Ldv", "b", "b")[0]!, /^remove b/);
  assert.match(reported("Ldv", "x", "b", { removesFirst: true })[0]!, /^remove b/);
  assert.match(reported("Lvv", "x", "b", { removesFirst: true })[0]!, /^add x/);
});

test("a step that would lose the quorum is rejected, with the voter counts", () => {
  assert.deepEqual(reported("Lvvdd", "", "b"), [
    "remove b: after this step 2 of 4 voters answer, and 3 are needed: refused",
  ]);
  assert.deepEqual(reported("L", "", "a"), ["remove a: after this step no voter is left: refused"]);
  assert.deepEqual(reported("vdd", "x", "b"), ["now 1 of 3 voters answers, and 2 are needed: nothing can be changed"]);
});

test("no step leaves a quorum that needs an unfit voter, or hands it the leadership", () => {
  assert.match(reported("Luv", "", "c").join(), /^remove c: after this step writes would wait for b, .*: refused$/);
  assert.equal(reported("Luvvv", "", "a")[0], "hand leadership from a to c");
});

test("if all voters are slow, a leaving leader still transfers leadership first", () => {
  const members = seats("Lvv").map((each) => ({ ...each, isUnfit: true }));
  assert.equal(planOf(members, { toAdd: [], toRemove: ["a"] }).steps[0]!.text, "hand leadership from a to b");
});

test("an unfit voter can be removed or replaced, and leaves before a sound one", () => {
  assert.match(reported("Luv", "x", "b").at(-1)!, /^remove b: after this step 3 of 3/);
  assert.match(reported("Lvu", "", "bc").join(), /^remove c: .*remove b: after this step 1 of 1/);
});

test("an interrupted change resumes, and a completed change has no steps", () => {
  assert.equal(reported("Ldvs", "d", "b")[0], "wait until d has caught up");
  assert.match(reported("Lvl", "c", "z")[0]!, /^give c its vote/);
  assert.deepEqual(reported("Lvv", "c", "z"), []);
});

test("for every cluster of up to five members and every change, each step keeps a quorum and the plan reaches its goal", () => {
  let words = ["L"];
  let made = 0;
  for (let size = 1; size <= 5; size++, words = words.flatMap((word) => [..."vdl"].map((each) => word + each))) {
    for (const word of words) {
      for (let chosen = 0; chosen < 2 ** size; chosen++) {
        for (const comes of ["", "x", "xy", "xyz"]) {
          const goes = [..."abcde"].filter((_, i) => chosen & (1 << i));
          const voters = new Map(
            seats(word).flatMap(({ id, isLearner, isReachable: answers }) =>
              isLearner ? [] : [[id, answers] as const],
            ),
          );
          const wished = voters.size - goes.filter((id) => voters.has(id)).length + comes.length;
          const most = Math.max(voters.size, wished) + 1;
          const { steps, refusal } = planOf(seats(word), { toAdd: [...comes].map(url), toRemove: goes });
          const scene = `${word} +${comes} -${goes}`;
          for (const { step } of steps) {
            if (step.kind === "promote") voters.set(step.member.id, true);
            if (step.kind === "remove") voters.delete(step.member.id);
            assert.ok(2 * [...voters.values()].filter(Boolean).length > voters.size, scene);
            assert.ok(voters.size <= most, scene);
          }
          if (!word.includes("d") && wished > 0) assert.equal(refusal, null, scene);
          if (refusal !== null) continue;
          assert.equal(voters.size, wished, scene);
          made++;
        }
      }
    }
  }
  assert.ok(made > 5000);
});

test("clients need time only before the last running voter that they know is removed", () => {
  const isLast = (now: string, before: string): boolean =>
    removesLastKnownVoter({ kind: "remove", member: seats(now)[0]! }, seats(now), seats(before));
  assert.ok(isLast("vL", "L"));
  assert.ok(isLast("vL", "Ll"));
  assert.ok(isLast("vdLv", "Lv"));
  assert.ok(!isLast("vLv", "Lv"));
  assert.ok(!isLast("dLv", "dL"));
});

/** Returns the kinds of the steps that remove `goes`. `keys` has a letter for each CA key of each member, or "?". */
function removalSteps(word: string, keys: readonly string[], goes: string): string {
  const members = seats(word).map((each, i) => ({ ...each, caKeys: keys[i] === "?" ? undefined : [...keys[i]!] }));
  const { steps, refusal } = planOf(members, { toAdd: [], toRemove: [...goes] });
  assert.equal(refusal, null);
  return steps.map(({ step, text }) => (step.kind === "wait-for-key" ? text : step.kind)).join();
}

test("the last holder of a CA key is removed only after a remaining voter has fetched that key", () => {
  const waits = (who: string, from: string): string => `wait until ${who} has fetched the CA key from ${from}`;
  assert.equal(removalSteps("Lv", ["k", ""], "a"), `${waits("b", "a")},hand-over,remove`);
  assert.equal(removalSteps("vL", ["kn", "k"], "a"), `${waits("b", "a")},remove`);
  assert.equal(removalSteps("vvL", ["k", "k", ""], "ab"), `${waits("c", "a")},remove,remove`);
  assert.equal(removalSteps("vdLv", ["k", "?", "", ""], "a"), `${waits("c", "a")},remove`);
  assert.equal(removalSteps("vLl", ["k", "", "k"], "a"), `${waits("b", "a")},remove`);
});

test("a removal does not wait for a CA key that is safe, lost, unreported or on a voter that is down", () => {
  assert.equal(removalSteps("vLv", ["k", "", "k"], "a"), "remove");
  assert.equal(removalSteps("vLv", ["kn", "k", "n"], "a"), "remove");
  assert.equal(removalSteps("vL", ["", ""], "a"), "remove");
  assert.equal(removalSteps("vL", ["k", "?"], "a"), "remove");
  assert.equal(removalSteps("vL", ["?", ""], "a"), "remove");
  assert.equal(removalSteps("dLv", ["k", "", ""], "a"), "remove");
});

test("a CA key that a rotation has replaced counts for no member", () => {
  const cas = [
    { rotationCount: 1, phase: "trust", heldKeys: { old: true, next: false } },
    { rotationCount: 1, phase: "reissue", heldKeys: { next: true } },
    undefined,
  ];
  const members = cas.map((ca, i) => ({ id: `${i}`, clientUrls: [], kind: "reported", report: { ca } }));
  const keys = memberStatesOf({ members } as unknown as ClusterReport).map(({ caKeys }) => caKeys);
  assert.deepEqual(keys, [[], ["next"], undefined]);
});
