import assert from "node:assert/strict";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import { encodeJoinToken } from "../join/join-token.ts";
import { BootstrapElection, type Decision, type Round } from "./election.ts";
import type { PeerStatus } from "./peer-status.ts";
import { requiredMachines } from "./secret-discovery.ts";

function machines(count: number): BootstrapElection[] {
  return Array.from(
    { length: count },
    (_, i) => new BootstrapElection({ name: `db-${i}`, peerUrl: `https://db-${i}:2380`, run: `${i}` }, false),
  );
}

function roundOf(seen: readonly BootstrapElection[], more: Partial<Round> = {}): Round {
  return { statuses: seen.map(({ status }) => status), doubts: [], count: 3, names: [], ...more };
}

/** Runs a few rounds of handshakes among all machines, and returns their last decisions. */
function settle(all: readonly BootstrapElection[], more: Partial<Round> = {}): Decision[] {
  const round = (): Decision[] => all.map((each) => each.decide(roundOf(all, more)));
  return [round(), round(), round()].at(-1)!;
}

function member(authority: number): PeerStatus {
  const invitation = { memberId: 1n, replaces: 0n, untilMs: 0, authority: Buffer.alloc(16, authority), peers: ["a:1"] };
  return { kind: "cluster", invitation: encodeJoinToken(invitation, Buffer.alloc(1)) };
}

const kinds = (decisions: readonly Decision[]): string => decisions.map(({ kind }) => kind).join();

test("of three empty machines the first bootstraps the cluster", () => {
  assert.equal(kinds(settle(machines(3))), "bootstrap,wait,wait");
});

test("no machine bootstraps with too few machines, with an unreachable address, or without the lowest pods", () => {
  assert.equal(kinds(settle(machines(2))), "wait,wait");
  assert.equal(kinds(settle(machines(3), { doubts: ["10.0.0.4 is silent"] })), "wait,wait,wait");
  const settings = { count: 3, pod: { set: "db", ordinal: 3 } };
  assert.equal(kinds(settle(machines(6).slice(3), requiredMachines(settings, null))), "wait,wait,wait");
  assert.equal(kinds(settle(machines(3), requiredMachines(settings, 5))), "wait,wait,wait");
});

test("a machine with several addresses counts once, and one that does not find itself waits", () => {
  const [a, b] = machines(2) as [BootstrapElection, BootstrapElection];
  assert.match(JSON.stringify(a.decide(roundOf([a, a, b, b]))), /2 of the 3 machines/);
  assert.match(JSON.stringify(a.decide(roundOf([b], { count: 1 }))), /do not lead to this machine/);
});

test("a machine that knows of a cluster does not bootstrap when the cluster is unreachable, and neither do its peers", () => {
  const all = machines(3);
  assert.equal(all[2]!.decide(roundOf([], { statuses: [member(1)], doubts: ["others are silent"] })).kind, "join");
  assert.equal(kinds(settle(all)), "wait,wait,wait");
});

test("a machine that finds two clusters joins neither", () => {
  assert.equal(machines(1)[0]!.decide(roundOf([], { statuses: [member(1), member(2)] })).kind, "wait");
});

test("five machines with changing views and late responses never elect two winners, and elect one once all see each other", () => {
  for (let seed = 1; seed <= sweep({ quick: 300, thorough: 2000 }); seed++) {
    let state = seed;
    const below = (limit: number): number => {
      state = (state * 48271) % 2147483647;
      return state % limit;
    };
    const all = machines(5);
    const rounds = all.map(() => ({ left: [] as BootstrapElection[], statuses: [] as PeerStatus[] }));
    const winners = new Set<BootstrapElection>();
    for (let step = 0; step < 1500; step++) {
      const at = below(5);
      const [machine, round] = [all[at]!, rounds[at]!];
      if (winners.has(machine)) continue;
      const asked = round.left.pop();
      if (asked !== undefined) {
        round.statuses.push(winners.has(asked) ? { kind: "cluster", invitation: null } : asked.status);
        continue;
      }
      if (machine.decide(roundOf([], { statuses: round.statuses })).kind === "bootstrap") winners.add(machine);
      rounds[at] = { left: all.filter((each) => step > 700 || each === machine || below(3) > 0), statuses: [] };
    }
    assert.equal(winners.size, 1, `seed ${seed}`);
  }
});
