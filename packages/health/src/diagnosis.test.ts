/** Tests of the findings about a cluster and their severity. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { reportText } from "./clearance.ts";
import { type Diagnosis, diagnose } from "./diagnosis.ts";
import { withClosedClientPorts } from "./findings/quorum.ts";
import type { Link } from "./report.ts";
import { corruptionIn, entriesBehind, type ReportedMember, type SelfReport } from "./report.ts";
import { cluster, DAY_MS, diagnoseMembers, kinds, member, NOW_MS, silent, titles } from "./testing/reports.ts";

test("three healthy members with one leader have no findings", () => {
  assert.deepEqual(diagnoseMembers([member(1), member(2), member(3)]), {
    health: "healthy",
    findings: [],
    quorum: { voters: 3, needed: 2, reachable: 3, survives: 1 },
    leadership: "m1 leads 3 voting members; the cluster survives 1 failure.",
  });
  assert.equal(diagnoseMembers([member(1)]).leadership, "m1 leads alone; the cluster survives no failure.");
});

test("an unreachable member degrades the cluster, and the finding states the remaining fault tolerance", () => {
  const three = diagnoseMembers([member(1), member(2), silent(3)]);
  assert.equal(three.health, "degraded");
  assert.deepEqual(titles(three), ["m3 at m3:2379 does not answer: connection refused."]);
  assert.match(three.findings[0]!.advice!, /no further failure/);
  const five = diagnoseMembers([member(1), member(2), member(3), member(4), silent(5)]);
  assert.match(five.findings[0]!.advice!, /survives 1 more failure\./);
});

test("the finding for an unreachable leader says that the others may elect a new one", () => {
  const gone = diagnoseMembers([silent(1), member(2), member(3)]);
  assert.deepEqual([gone.health, gone.leadership], ["degraded", ""]);
  assert.match(gone.findings[0]!.advice!, /writes wait until they have elected another/);
  const elected = diagnoseMembers([silent(1), member(2), member(3, { leader: "a3", term: 3 })]);
  assert.match(elected.leadership, /^m3 leads 3/);
});

test("without a quorum the cluster is down, even if members name a leader", () => {
  const leaderless = diagnoseMembers([member(1, { leader: null }), silent(2), silent(3)]);
  assert.equal(leaderless.health, "down");
  assert.deepEqual(kinds(leaderless), ["no-quorum", "unreachable", "unreachable"]);
  assert.equal(titles(leaderless)[0], "Only 1 of 3 voting members answer; 2 are needed.");
  assert.match(leaderless.findings[0]!.advice!, /until 1 more is back\. Start the others again/);
  const led = diagnoseMembers([member(1), silent(2), silent(3)]);
  assert.equal(led.health, "down");
  assert.match(led.findings[0]!.advice!, /cannot be reached from here/);
});

test("findings name the quorate cluster command that fixes them, if it can work", () => {
  const named = ({ findings }: Diagnosis) => findings.map(({ clusterCommand }) => clusterCommand);
  assert.deepEqual(named(diagnoseMembers([member(1), member(2), silent(3)])), ["replace m3"]);
  for (const name of ["m2", "-y", "it's; rm"]) {
    assert.deepEqual(named(diagnoseMembers([member(1), member(2), silent(3, { name })])), ["replace a3"]);
  }
  assert.deepEqual(named(diagnoseMembers([member(1), silent(2), silent(3)])), ["rescue", undefined, undefined]);
  const alarms = [{ memberId: "a3", type: "CORRUPT" }];
  assert.deepEqual(named(diagnoseMembers([member(1), member(2), member(3)], { alarms })), ["replace m3"]);
});

test("a quorum without a leader is down", () => {
  const seen = diagnoseMembers([1, 2, 3].map((n) => member(n, { leader: null })));
  assert.deepEqual([seen.health, kinds(seen)], ["down", ["no-leader"]]);
});

test("members that name different leaders or terms disagree", () => {
  const leaders = diagnoseMembers([member(1), member(2), member(3, { leader: "a3" })]);
  assert.deepEqual(titles(leaders), ["Members disagree on who leads: m1 says m1, m2 says m1, m3 says m3."]);
  const terms = diagnoseMembers([member(1), member(2), member(3, { term: 3, leader: null })]);
  assert.deepEqual(kinds(terms), ["disagreement", "disagreement"]);
  assert.match(terms.leadership, /^m1 leads/);
});

test("a leader that is not in the list of members is a finding", () => {
  const seen = diagnoseMembers([member(2), member(3)]);
  assert.deepEqual([kinds(seen), seen.leadership], [["membership-differs", "even-voters"], ""]);
});

test("an alarm is a finding, with its member and the commands that help", () => {
  const alarms = [
    { memberId: "a2", type: "NOSPACE" },
    { memberId: "a3", type: "CORRUPT" },
    { memberId: "0", type: "CORRUPT" },
  ];
  const seen = diagnoseMembers([member(1), member(2), member(3)], { alarms });
  assert.equal(seen.health, "down");
  assert.deepEqual(titles(seen), [
    "Alarm NOSPACE at m2.",
    "Alarm CORRUPT at m3.",
    "Alarm CORRUPT at an unidentified member.",
  ]);
  const [full, corrupt, unnamed] = seen.findings;
  assert.deepEqual(full!.commands, ["compact --physical 42", "defrag --cluster", "alarm disarm"]);
  assert.deepEqual(corrupt!.commands!.slice(1, 3), [
    "member remove a3",
    "member add m3 --learner --peer-urls=http://m3:2380",
  ]);
  assert.deepEqual(unnamed!.commands!.slice(1, 3), ["member remove ID", "member add NAME --learner --peer-urls=URL"]);
  const odd = diagnoseMembers([member(1, {}, { name: "it's; rm" })], { alarms: [{ memberId: "a1", type: "CORRUPT" }] });
  assert.match(odd.findings[0]!.commands![2]!, /^member add NAME /, "a shell would not take the name as one word");
});

test("a learner does not count for the quorum and does not degrade the cluster", () => {
  const seen = diagnoseMembers([member(1), member(2), member(3), member(4, {}, { isLearner: true })]);
  assert.deepEqual([seen.health, kinds(seen), seen.quorum.voters], ["healthy", ["learner"], 3]);
  assert.deepEqual(seen.findings[0]!.commands, ["member promote a4"]);
});

test("a member that was added and never started counts against the quorum", () => {
  const seen = diagnoseMembers([member(1), silent(2, { name: "", clientUrls: [] })]);
  assert.equal(seen.health, "down");
  assert.match(titles(seen)[1]!, /^member a2 was added and has never started/);
});

test("even voters and different versions are notes", () => {
  const etcd = member(2, {}, { kind: "foreign", report: null, etcdVersion: "3.6.0" });
  const seen = diagnoseMembers([member(1), etcd]);
  assert.equal(seen.health, "healthy");
  assert.deepEqual(titles(seen), [
    "2 voting members survive no failure, the same as 1: use an odd number.",
    "Members run different versions (m1 3.7.1, m2 etcd 3.6.0).",
  ]);
});

test("a nearly full database says whether defragmenting would help", () => {
  const full = { databaseBytes: 80, databaseBytesInUse: 80 };
  const [finding] = diagnoseMembers([member(1, full)]).findings;
  assert.deepEqual([finding!.severity, finding!.commands], ["degraded", ["compact --physical 42", "defrag --cluster"]]);
  const [free] = diagnoseMembers([member(1, { databaseBytes: 80, databaseBytesInUse: 20 })]).findings;
  assert.equal(free!.title, "The database of m1 has 80 % of its quota, 20 % in use.");
  assert.deepEqual([free!.severity, free!.commands], ["note", ["defrag --cluster"]]);
  assert.deepEqual(kinds(diagnoseMembers([member(1, full)], { alarms: [{ memberId: "a1", type: "NOSPACE" }] })), [
    "alarm",
  ]);
  assert.deepEqual(kinds(diagnoseMembers([member(1, { databaseBytes: 79, databaseBytesInUse: 79 })])), []);
});

test("members that deny access to their status do not make the cluster down", () => {
  const refusing = (n: number): ReportedMember => silent(n, { kind: "refusing", problem: "certificate required" });
  const unsure = diagnoseMembers([member(1), refusing(2), refusing(3)]);
  assert.deepEqual([unsure.health, kinds(unsure)], ["unknown", ["not-admitted", "not-admitted", "not-admitted"]]);
  assert.equal(titles(unsure)[1], "m2 at m2:2379 answers, but does not report its status: certificate required.");
  assert.equal(diagnoseMembers([member(1), member(2), refusing(3)]).health, "degraded");
  assert.equal(diagnoseMembers([silent(1), silent(2), refusing(3)]).health, "down");
});

test("members with the same applied index and different revisions have diverged", () => {
  const at = (n: number, revision: number, appliedIndex = 10): ReportedMember => member(n, { revision, appliedIndex });
  const seen = diagnoseMembers([at(1, 7), at(2, 7), at(3, 6)]);
  assert.deepEqual([seen.health, kinds(seen)], ["down", ["different-data"]]);
  assert.match(titles(seen)[0]!, /m1 7, m2 7, m3 6/);
  assert.deepEqual(kinds(diagnoseMembers([at(1, 7), at(2, 6, 9), at(3, 6)])), [], "they are at work");
  assert.deepEqual(
    kinds(diagnoseMembers([at(1, 7, 100), at(2, 7, 100), member(3)])),
    [],
    "an earlier version tells no revision",
  );
});

test("expiring certificates are reported, in one finding if they expire together", () => {
  const certificates = [
    { shownTo: "clients", untilMs: NOW_MS + 5.5 * DAY_MS },
    { shownTo: "members", untilMs: NOW_MS - 1 },
  ] as const;
  assert.deepEqual(titles(diagnoseMembers([member(1, { certificates })])), [
    "The certificate that m1 presents to other members has expired.",
    "The certificate that m1 presents to clients expires in 5 days.",
  ]);
  const together = certificates.map((each) => ({ ...each, untilMs: NOW_MS + 2.5 * DAY_MS }));
  const [finding, ...others] = diagnoseMembers([1, 2, 3].map((n) => member(n, { certificates: together }))).findings;
  assert.deepEqual(others, []);
  assert.equal(finding!.title, "6 certificates expire soon, the first in 2 days.");
  assert.match(
    finding!.advice!,
    /^Presented to clients: m1, m2, m3\. Presented to other members: m1, m2, m3\. Put the new/,
  );
});

test("replication lag is measured against the earlier report, and for an etcd member from the leader's progress", () => {
  const followers = [{ id: "a3", matchedIndex: 60, isActive: true }];
  const etcd = member(3, {}, { kind: "foreign", report: null, etcdVersion: "3.6.0" });
  const report = cluster([member(1, { committedIndex: 500, followers }), member(2, { appliedIndex: 90 }), etcd]);
  assert.deepEqual(
    report.members.map((each) => entriesBehind(each, report, cluster([member(1)]))),
    [0, 10, 40],
  );
});

test("a member that stays slow or keeps lagging is reported", () => {
  const slow = (n: number): ReportedMember => member(n, {}, { roundTripMs: 700 });
  const earlier = cluster([member(1), slow(2), slow(3)]);
  assert.deepEqual(titles(diagnoseMembers([member(1), slow(2), member(3)], {}, { earlier })), ["m2 answers slowly."]);
  const leader = (index: number): ReportedMember => member(1, { committedIndex: index, appliedIndex: index });
  const busy = cluster([leader(9000), member(2), member(3)]);
  const later = cluster([leader(9999), member(2, { appliedIndex: 200 }), member(3, { appliedIndex: 9000 })]);
  assert.match(titles(diagnose(later, NOW_MS, { earlier: busy }))[0]!, /^m2 was 8,900 entries behind the leader/);
  assert.deepEqual(kinds(diagnose(later, NOW_MS, { earlier: busy })), ["behind", "no-margin"]);
  assert.deepEqual(kinds(diagnose(busy, NOW_MS)), [], "one look tells nothing");
});

test("the caller's own findings are included, and the most severe finding comes first", () => {
  const other = { kind: "silent-endpoint", severity: "degraded", title: "x" } as const;
  const seen = diagnoseMembers([member(1), member(2)], {}, { others: [other] });
  assert.deepEqual([seen.health, kinds(seen)], ["degraded", ["silent-endpoint", "even-voters"]]);
});

test("a member that reports a corrupt database degrades the cluster", () => {
  const reported = (text: string): Partial<SelfReport> => ({
    damage: corruptionIn(`etcdserver: this member's ${text}`)!,
  });
  const seen = diagnoseMembers([
    member(1),
    member(2, reported("database is damaged at revisions 2 to 9")),
    member(3, reported("database is damaged")),
  ]);
  assert.equal(seen.health, "degraded");
  assert.deepEqual(titles(seen), [
    "The database of m2 is corrupt at revisions 2 to 9.",
    "The database of m3 is corrupt.",
  ]);
  assert.equal(corruptionIn("etcdserver: no leader"), undefined);
});

test("a certificate is reported from 30 days before it expires, with advice for its kind of renewal", () => {
  const expiring = (days: number, renewer: "member" | "auto-tls" | "operator" | "authority") =>
    diagnoseMembers([member(1, { certificates: [{ shownTo: "clients", untilMs: NOW_MS + days * DAY_MS, renewer }] })])
      .findings;
  assert.deepEqual(expiring(30, "operator"), []);
  assert.match(expiring(29.9, "operator")[0]!.advice!, /^Put the new files/);
  assert.deepEqual(expiring(182, "member"), [], "a member renews its own at half a year");
  assert.equal(expiring(3, "member")[0]!.clusterCommand, "certificates --renew");
  assert.match(expiring(3, "auto-tls")[0]!.advice!, /delete fixtures/);
  assert.equal(expiring(3, "authority")[0]!.title, "The CA certificate for m1 expires in 3 days.");
});

test("a certificate that is not yet valid is a finding", () => {
  const from = (fromMs: number) =>
    diagnoseMembers([member(1, { certificates: [{ shownTo: "clients", fromMs, untilMs: NOW_MS + 99 * DAY_MS }] })]);
  assert.deepEqual(from(NOW_MS).findings, []);
  const { health, findings } = from(NOW_MS + 2 * DAY_MS);
  assert.equal(health, "degraded");
  assert.match(findings[0]!.title, /^A certificate of m1 is not valid until \d{4}-.* UTC\.$/);
  assert.equal(findings[0]!.clusterCommand, "certificates");
});

test("memory, file descriptors and connections are reported from 80% of their limits", () => {
  const using = (used: number): Partial<SelfReport> => ({
    memory: { used: used * 1e7, limit: 1e9, limitedBy: "container" },
    descriptors: { used, limit: 100 },
    connections: { used, limit: 100 },
  });
  assert.deepEqual(kinds(diagnoseMembers([member(1, using(79))])), []);
  assert.deepEqual(titles(diagnoseMembers([member(1, using(80))])), [
    "m1 uses 800 MB of the 1,000 MB of memory that its container has.",
    "m1 uses 80 of 100 file descriptors.",
  ]);
  assert.deepEqual(kinds(diagnoseMembers([member(1, { connections: { used: 9, limit: 10 } })])), ["connections"]);
});

test("what Node has leaked by reading certificates is reported from 50 MB", () => {
  assert.deepEqual(kinds(diagnoseMembers([member(1, { leakedCertificateBytes: 49e6 })])), []);
  assert.deepEqual(titles(diagnoseMembers([member(1, { leakedCertificateBytes: 50e6 })])), [
    "m1 has leaked about 50 MB, through a bug in how Node reads certificates.",
  ]);
});

test("a member that runs without fsync is a note", () => {
  const seen = diagnoseMembers([member(1, { isUnsynced: true })]);
  assert.deepEqual([seen.health, titles(seen)], ["healthy", ["m1 runs with --unsafe-no-fsync."]]);
});

test("forRoot fields are omitted from reports for other users, at any depth", () => {
  const report = cluster([member(1, { later: [{ count: 1, forRoot: { user: "alice" } }] } as Partial<SelfReport>)]);
  assert.match(reportText(report, "root"), /alice/);
  assert.match(reportText(report, "none"), /"later":\[\{"count":1\}\]/);
});

test("a silent machine gets the command for its loss, after the advice to check that it is lost", () => {
  for (const problem of [
    "no answer within 2 s",
    "https://m2:2380/members/report: request timed out",
    "connect ECONNREFUSED 10.0.0.2:2379; no answer within 2 s",
  ]) {
    const [one] = diagnoseMembers([member(1), silent(2, { problem }), member(3)]).findings;
    assert.equal(one!.clusterCommand, "replace m2");
    assert.match(one!.advice!, /check the machine and the network\..* If it is lost for good, replace it/);
    for (const third of [silent(3), silent(3, { problem })]) {
      const [most] = diagnoseMembers([member(1, { leader: null }), silent(2, { problem }), third]).findings;
      assert.equal(most!.clusterCommand, "rescue");
      assert.match(most!.advice!, /check the machine and the network\..* if they are permanently lost/);
      const whileLed = diagnoseMembers([member(1), silent(2, { problem }), third]).findings;
      assert.doesNotMatch(JSON.stringify(whileLed), /rescue|restore|replace/);
    }
  }
});

test("a silent member that still answers its peers is not to be replaced, because only its client port may be blocked", () => {
  const seenWith = (link: Partial<Link>) => {
    const links = [{ id: "a2", isCut: false, isConnected: true as const, ...link }];
    return diagnoseMembers([member(1, { links }), silent(2, { problem: "no answer within 2 s" }), member(3)]).findings;
  };
  const [blocked] = seenWith({ clockAheadMs: 0 });
  assert.match(blocked!.advice!, /Other members still reach it: .* open its client port/);
  assert.doesNotMatch(JSON.stringify(blocked), /replace/);
  assert.equal(seenWith({})[0]!.clusterCommand, "replace m2", "it has failed the last probe");
});

test("a member that has never started can be removed while there is a quorum", () => {
  const unstarted = silent(3, { name: "", clientUrls: [] });
  assert.equal(diagnoseMembers([member(1), member(2), unstarted]).findings[0]!.clusterCommand, "remove a3");
  assert.equal(diagnoseMembers([member(1), unstarted]).findings[1]!.clusterCommand, undefined);
});

test("a rejected certificate or login is named, and is no reason to replace a member or to rescue a cluster", () => {
  const problems = [
    "https://m2:2380/members/report: x509: certificate signed by unknown authority",
    "tls: tlsv1 alert unknown ca",
    "connection closed",
    "it is running, but the login did not complete",
  ];
  for (const problem of problems) {
    const doubted = silent(2, { problem });
    for (const third of [member(3), silent(3), silent(3, { problem })]) {
      const { findings } = diagnoseMembers([member(1), doubted, third]);
      assert.ok(findings.some(({ title }) => title.includes(problem)));
      assert.doesNotMatch(JSON.stringify(findings), /rescue|restore|replace/);
    }
  }
  assert.equal(diagnoseMembers([member(1), member(2), silent(3)]).findings[0]!.clusterCommand, "replace m3");
  assert.equal(diagnoseMembers([member(1), silent(2), silent(3)]).findings[0]!.clusterCommand, "rescue");
});

test("a refused connection is no evidence that a member is down while another member is connected to it", () => {
  const seenBy = (links: readonly Link[]) => withClosedClientPorts([member(1, { links }), silent(2), silent(3)]);
  const cut = [2, 3].map((n) => ({ id: `a${n}`, isCut: false }));
  assert.equal(diagnoseMembers(seenBy(cut)).findings[0]!.clusterCommand, "rescue");
  const { health, findings } = diagnoseMembers(seenBy(cut.map((link) => ({ ...link, isConnected: true }))));
  assert.deepEqual([health, findings.flatMap(({ clusterCommand }) => clusterCommand ?? [])], ["unknown", []]);
});

test("the cluster is down if every voter that answers refuses clients, and degraded while one serves them", () => {
  const audit = { isRefusing: true, droppedLines: 0, hasRecentLoss: false };
  const refusing = [member(1, { audit }), member(2, { registryProblem: { state: "unsynced" } })];
  const { health, findings } = diagnoseMembers([...refusing, silent(3)]);
  assert.deepEqual([health, findings[0]!.kind], ["down", "no-service"]);
  assert.equal(diagnoseMembers([...refusing, member(3)]).health, "degraded");
  assert.equal(diagnoseMembers([...refusing, silent(3, { kind: "refusing" })]).health, "degraded");
});
