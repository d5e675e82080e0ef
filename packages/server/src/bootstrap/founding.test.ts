import assert from "node:assert/strict";
import { test } from "node:test";
import { encodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { type Decision, Founding, type Round } from "./founding.ts";
import { neededBy } from "./gather.ts";
import type { Standing } from "./greeting.ts";

function machines(count: number): Founding[] {
  return Array.from(
    { length: count },
    (_, i) => new Founding({ name: `db-${i}`, peerUrl: `https://db-${i}:2380`, run: `${i}` }, false),
  );
}

function roundOf(seen: readonly Founding[], more: Partial<Round> = {}): Round {
  return { standings: seen.map(({ standing }) => standing), doubts: [], count: 3, names: [], ...more };
}

/** The last decisions, when all have asked each other a few times. */
function settle(all: readonly Founding[], more: Partial<Round> = {}): Decision[] {
  const round = (): Decision[] => all.map((each) => each.decide(roundOf(all, more)));
  return [round(), round(), round()].at(-1)!;
}

function member(authority: number): Standing {
  const invitation = { memberId: 1n, replaces: 0n, untilMs: 0, authority: Buffer.alloc(16, authority), peers: ["a:1"] };
  return { kind: "cluster", invitation: encodeJoinToken(invitation, Buffer.alloc(1)) };
}

const kinds = (decisions: readonly Decision[]): string => decisions.map(({ kind }) => kind).join();

test("of three empty machines the first begins the cluster", () => {
  assert.equal(kinds(settle(machines(3))), "begin,wait,wait");
});

test("nobody begins with too few, with a doubt, or without the first pods", () => {
  assert.equal(kinds(settle(machines(2))), "wait,wait");
  assert.equal(kinds(settle(machines(3), { doubts: ["10.0.0.4 is silent"] })), "wait,wait,wait");
  const gathering = { places: [], secret: "", count: 3, pod: { set: "db", ordinal: 3 }, followsStatefulSet: false };
  assert.equal(kinds(settle(machines(6).slice(3), neededBy(gathering, null))), "wait,wait,wait");
  assert.equal(kinds(settle(machines(3), neededBy(gathering, 5))), "wait,wait,wait");
});

test("a machine with several addresses counts once, and one that does not find itself waits", () => {
  const [a, b] = machines(2) as [Founding, Founding];
  assert.match(JSON.stringify(a.decide(roundOf([a, a, b, b]))), /2 of the 3 machines/);
  assert.match(JSON.stringify(a.decide(roundOf([b], { count: 1 }))), /do not lead to this machine/);
});

test("who has heard of a cluster begins none when that is silent, and neither do those who ask it", () => {
  const all = machines(3);
  assert.equal(all[2]!.decide(roundOf([], { standings: [member(1)], doubts: ["others are silent"] })).kind, "join");
  assert.equal(kinds(settle(all)), "wait,wait,wait");
});

test("nobody chooses between two clusters", () => {
  assert.equal(machines(1)[0]!.decide(roundOf([], { standings: [member(1), member(2)] })).kind, "wait");
});

test("five machines with changing views and late answers never have two founders, and one once all see all", () => {
  for (let seed = 1; seed <= 2000; seed++) {
    let state = seed;
    const below = (limit: number): number => {
      state = (state * 48271) % 2147483647;
      return state % limit;
    };
    const all = machines(5);
    const rounds = all.map(() => ({ left: [] as Founding[], standings: [] as Standing[] }));
    const founders = new Set<Founding>();
    for (let step = 0; step < 1500; step++) {
      const at = below(5);
      const [machine, round] = [all[at]!, rounds[at]!];
      if (founders.has(machine)) continue;
      const asked = round.left.pop();
      if (asked !== undefined) {
        round.standings.push(founders.has(asked) ? { kind: "cluster", invitation: null } : asked.standing);
        continue;
      }
      if (machine.decide(roundOf([], { standings: round.standings })).kind === "begin") founders.add(machine);
      rounds[at] = { left: all.filter((each) => step > 700 || each === machine || below(3) > 0), standings: [] };
    }
    assert.equal(founders.size, 1, `seed ${seed}`);
  }
});
