import assert from "node:assert/strict";
import { test } from "node:test";
import type { FitnessReport, LinkFault } from "../fitness-report.ts";
import type { ReportedMember, SelfReport } from "../report.ts";
import { cluster, diagnoseMembers, kinds, member, silent, titles } from "../testing/reports.ts";

const FIT: FitnessReport = {
  verdict: "fit",
  isRedirecting: false,
  delayMs: 0,
  lagMs: 0,
  faultyLinks: [],
  suspectsLeader: false,
};
const IMPAIRED = { verdict: "impaired", delayMs: 3000, cause: "replication" } as const;
const UNFIT = { ...IMPAIRED, verdict: "unfit", isRedirecting: true } as const;
const TIMED_OUT = { readProblem: "no answer within 2 s" };

function judged(n: number, fitness: Partial<FitnessReport> = {}, report: Partial<SelfReport> = {}): ReportedMember {
  return member(n, { fitness: { ...FIT, ...fitness }, electionTimeoutMs: 1000, ...report });
}

function sees(fault: LinkFault, ...peers: number[]): Partial<FitnessReport> {
  return { faultyLinks: peers.map((n) => ({ id: `a${n}`, fault })) };
}

function writing(eachMs: number, pendingMs = 0): Partial<SelfReport> {
  const idle = { lastMs: [], idleMs: 0, pendingMs: 0, stallsMs: [] };
  return { writes: { log: { ...idle, lastMs: [eachMs, eachMs, eachMs], pendingMs }, database: idle } };
}

test("a follower with a faulty network gets one finding, whose cause comes from both ends of its links", () => {
  const cases: readonly (readonly [inbound: LinkFault | null, outbound: LinkFault | null, cause: string])[] = [
    ["loss", "loss", "its link to m1 and m2 loses packets"],
    ["no-connection", "loss", "its link to m1 and m2 loses packets"],
    ["large-packets", null, "its link to m1 and m2 drops large packets"],
    ["slow", "slow", "its link to m1 and m2 is thin or saturated"],
    ["no-connection", null, "its peer port is closed to m1 and m2"],
    [null, "no-connection", "it cannot connect to m1 and m2, although it accepts connections"],
    ["no-connection", "no-connection", "a network partition cuts it off from m1 and m2, in one direction or both"],
    [null, null, "the leader's messages reach it late"],
  ];
  for (const [inbound, outbound, cause] of cases) {
    const others = [1, 2].map((n) => judged(n, inbound === null ? {} : sees(inbound, 3)));
    const seen = diagnoseMembers([...others, judged(3, { ...UNFIT, ...(outbound && sees(outbound, 1, 2)) })]);
    assert.deepEqual(kinds(seen), ["impaired", "no-margin"]);
    assert.equal(titles(seen)[0], `m3 does not serve promptly: ${cause}.`);
    assert.match(seen.findings[0]!.advice!, /^It sends its clients to the other members\./);
  }
});

test("the port of a member that hears no leader is not called closed", () => {
  const others = [1, 2].map((n) => judged(n, sees("no-connection", 3)));
  const seen = diagnoseMembers([...others, judged(3, UNFIT, { leader: null })]);
  assert.equal(titles(seen)[0], "m3 does not serve promptly: m1 and m2 cannot connect to it.");
});

test("a member that is too starved to answer is explained by its peers, and is not to be replaced", () => {
  const starved = { ...silent(3), problem: "no answer within 2 s" };
  const [found] = diagnoseMembers([judged(1, { starvedPeers: ["a3"] }), judged(2), starved]).findings;
  assert.match(found!.advice!, /It has told its peers that its process is short of CPU time/);
  assert.equal(found!.clusterCommand, undefined);
});

test("a member that times out is blamed on its link only if all its peers get late responses", () => {
  const late = { ...silent(3), problem: "no answer within 2 s" };
  const adviceWith = (fault: LinkFault): string =>
    diagnoseMembers([judged(1, sees("loss", 3)), judged(2, sees(fault, 3)), late]).findings[0]!.advice!;
  assert.match(adviceWith("slow"), /check its link for packet loss/);
  assert.doesNotMatch(adviceWith("no-connection"), /packet loss/);
});

test("a leader with a faulty link is named alone, with the command that moves the leadership", () => {
  const waiting = { ...IMPAIRED, ...sees("loss", 1), lagMs: 3000 };
  const leader = judged(1, { ...IMPAIRED, ...sees("loss", 2, 3) });
  const seen = diagnoseMembers([leader, judged(2, waiting, { appliedIndex: 90 }), judged(3, waiting)]);
  assert.deepEqual(kinds(seen), ["impaired", "no-margin"]);
  assert.equal(titles(seen)[0], "m1, the leader, slows the whole cluster: its link to m2 and m3 loses packets.");
  assert.deepEqual(seen.findings[0]!.commands, ["move-leader a3 --endpoints=http://m1:2379"]);
});

test("a leader whose links are all faulty is named even if only one follower suffers yet", () => {
  const { findings } = diagnoseMembers([judged(1, sees("loss", 2, 3)), judged(2, UNFIT), judged(3)]);
  assert.equal(findings[0]!.memberId, "a1");
  assert.match(findings[0]!.advice!, /clients are sent away by m2/);
});

test("a starved process is blamed neither on its disk nor on its links", () => {
  const followers = [2, 3].map((n) => judged(n, { ...IMPAIRED, ...sees("loss", 1) }));
  const seen = diagnoseMembers([judged(1, { ...IMPAIRED, cause: "cpu" }, writing(900)), ...followers]);
  assert.deepEqual(kinds(seen), ["impaired", "no-margin"]);
  assert.equal(titles(seen)[0], "m1, the leader, slows the whole cluster: its process is short of CPU time.");

  const stillFit = diagnoseMembers([judged(1, { cause: "cpu" }, writing(900))]);
  assert.deepEqual(titles(stillFit), ["The WAL of m1 takes 900 ms for each write: its process is short of CPU time."]);
});

test("a hung disk and a partition keep their kinds, and are reported once", () => {
  const hung = diagnoseMembers([
    judged(1),
    judged(2),
    judged(3, { ...UNFIT, cause: "disk", lagMs: 9000 }, writing(1, 9000)),
  ]);
  assert.deepEqual(kinds(hung), ["disk-hangs", "no-margin"]);
  assert.match(hung.findings[0]!.advice!, /^It sends its clients/);

  const cut = (...peers: number[]) => ({ links: peers.map((n) => ({ id: `a${n}`, isCut: true })) });
  const others = [1, 2].map((n) => judged(n, sees("no-connection", 3), cut(3)));
  const busy = [1, 2].map((n) => judged(n, { cause: "cpu" }, cut(3)));
  const alone = judged(
    3,
    { ...UNFIT, ...sees("no-connection", 1, 2), cause: "cpu" },
    { ...cut(1, 2), leader: null, term: 1 },
  );
  assert.deepEqual(kinds(diagnoseMembers([...others, alone])), ["cut-off", "no-margin"]);
  assert.deepEqual(kinds(diagnoseMembers([...busy, alone])), ["cut-off", "no-margin"]);
});

test("nobody is blamed if all members wait and their links are alike", () => {
  for (const links of [[], [1, 2, 3]]) {
    const members = [1, 2, 3].map((n) =>
      judged(n, { ...IMPAIRED, ...sees("slow", ...links.filter((to) => to !== n)) }),
    );
    assert.deepEqual(kinds(diagnoseMembers(members)), ["slow-cluster"]);
  }
});

test("a leader that waits for its followers' disks is not blamed", () => {
  const followers = [2, 3].map((n) => judged(n, { ...IMPAIRED, cause: "disk" }, writing(2000)));
  assert.deepEqual(kinds(diagnoseMembers([judged(1, IMPAIRED), ...followers])), ["slow-disk", "slow-disk"]);
});

test("a failed test read counts against a member that reports no fitness, unless its leader is down", () => {
  const seen = diagnoseMembers([member(1), member(2), member(3, {}, TIMED_OUT)]);
  assert.equal(titles(seen)[0], "m3 does not serve promptly: a test read failed (no answer within 2 s).");

  const orphans = [2, 3].map((n) => member(n, {}, TIMED_OUT));
  assert.deepEqual(kinds(diagnoseMembers([silent(1), ...orphans])), ["unreachable"]);
});

test("a member that refuses the login as unfit is diagnosed from its peers' probes", () => {
  const others = [1, 2].map((n) => judged(n, sees("large-packets", 3)));
  const seen = diagnoseMembers([...others, silent(3, { kind: "refusing", hasRedirected: true })]);
  assert.deepEqual(titles(seen), [
    "m3 does not serve promptly: its link to m1 and m2 drops large packets.",
    "The cluster has no safety margin: without m3, 2 of 3 voting members keep up, and 2 are needed.",
  ]);
});

test("timeouts count from a twentieth of the requests, and lag from two seconds", () => {
  const withThird = (third: ReportedMember) => diagnoseMembers([judged(1), judged(2), third]);
  assert.deepEqual(kinds(withThird(judged(3, { lagMs: 1999 }, { timeouts: { count: 4, requestCount: 100 } }))), []);
  assert.match(titles(withThird(judged(3, { lagMs: 2000 })))[0]!, /^m3 is 2\.0 s behind the leader/);

  const [failing] = withThird(judged(3, {}, { timeouts: { count: 5, requestCount: 100 } })).findings;
  assert.match(failing!.advice!, /5 % of its recent requests timed out/);
});

test("a cluster is healthy as soon as a long election is over", () => {
  assert.deepEqual(kinds(diagnoseMembers([1, 2, 3].map((n) => judged(n, { ...IMPAIRED, cause: "no-leader" })))), []);
});

test("a closed peer port is reported while the member still serves, but not just after its restart", () => {
  const others = [2, 3].map((n) => judged(n, sees("no-connection", 1)));
  const after = (uptimeMs: number): string[] => titles(diagnoseMembers([judged(1, {}, { uptimeMs }), ...others]));
  assert.deepEqual(after(3000), []);
  assert.deepEqual(after(60_000), ["m1 serves for now, but its peer port is closed to m2 and m3."]);
});

test("a deposed leader is one note", () => {
  const deposed = { id: "a3", agoMs: 5000 };
  const seen = diagnoseMembers([judged(1, { deposed }), judged(2, { deposed }), judged(3)]);
  assert.deepEqual([seen.health, kinds(seen)], ["healthy", ["leader-deposed"]]);
});

function commandsFor(members: readonly ReportedMember[]): string[] {
  return diagnoseMembers(members).findings.flatMap(({ commands = [] }) => commands);
}

test("a leader without a quorum of sound followers is neither blamed nor moved", () => {
  const waiting = { ...judged(1), ...TIMED_OUT };
  for (const members of [
    [waiting, judged(2, { cause: "disk" }), silent(3)],
    [waiting, silent(2), silent(3)],
    [judged(1, { cause: "cpu" }), judged(2, { ...IMPAIRED, ...sees("loss", 1, 3) }), silent(3)],
  ]) {
    assert.doesNotMatch(titles(diagnoseMembers(members)).join(), /m1, the leader/);
    assert.doesNotMatch(commandsFor(members).join(), /move-leader/);
  }
});

test("every advice to move the leadership passes over a sick, leaderless or partitioned voter", () => {
  const cut = (id: string): Partial<SelfReport> => ({ links: [{ id, isCut: true }] });
  const leaders = [
    judged(1, { ...IMPAIRED, cause: "cpu" }, cut("a2")),
    judged(1, {}, { ...writing(900), ...cut("a2") }),
  ];
  const unsuited = [
    judged(2, UNFIT),
    judged(2, { cause: "disk" }),
    judged(2, { cause: "cpu" }),
    judged(2, {}, { leader: null }),
    judged(2, {}, cut("a1")),
  ];
  for (const leader of leaders) {
    for (const second of unsuited) {
      assert.deepEqual(commandsFor([leader, second, judged(3)]), ["move-leader a3 --endpoints=http://m1:2379"]);
    }
  }
});

test("a learner's fault hides no waiting voter", () => {
  const learner = { ...judged(4, { ...IMPAIRED, cause: "disk" }), isLearner: true };
  const voters = [1, 2, 3].map((n) => judged(n, IMPAIRED));
  assert.ok(kinds(diagnoseMembers([...voters, learner])).includes("slow-cluster"));
  assert.match(titles(diagnoseMembers([voters[0]!, judged(2), judged(3), learner])).join(), /m1, the leader/);
});

test("an unfit member that is not to blame is reported, and does not count as keeping up", () => {
  const { findings } = diagnoseMembers([judged(1, IMPAIRED), judged(2, UNFIT), judged(3)]);
  assert.match(findings.find(({ memberId }) => memberId === "a2")!.advice!, /^It sends its clients/);

  const starved = diagnoseMembers([judged(1, { ...IMPAIRED, cause: "cpu" }), judged(2, UNFIT), judged(3)]);
  assert.match(titles(starved).join(), /without m1, m2, 1 of 3 voting members keep up/);
});

test("a member that reports no lag yet is behind by its entry count", () => {
  const current = [1, 2].map((n) => judged(n, {}, { committedIndex: 5000, appliedIndex: 5000 }));
  const members = [...current, judged(3)];
  assert.deepEqual(kinds(diagnoseMembers(members, {}, { earlier: cluster(members) })), ["behind", "no-margin"]);
});

test("members on probation that serve promptly are healthy", () => {
  assert.deepEqual(kinds(diagnoseMembers([1, 2, 3].map((n) => judged(n, { ...IMPAIRED, delayMs: 0 })))), []);
});

test("no rolling restart is advised for a round trip that a lossy or saturated link explains", () => {
  for (const fault of ["loss", "slow"] as const) {
    const far = judged(3, sees(fault, 2), { links: [{ id: "a2", isCut: false, roundTripMs: 600 }] });
    const [found] = diagnoseMembers([judged(1), judged(2), far]).findings;
    assert.match(found!.advice!, fault === "loss" ? /loses packets/ : /bandwidth/);
    assert.equal(found!.clusterCommand, undefined);
  }
});
