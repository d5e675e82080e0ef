import assert from "node:assert/strict";
import { test } from "node:test";
import type { ForeignCluster, ReportedMember, SelfReport, UnmergedWrites } from "../report.ts";
import { diagnoseMembers, kinds, member, silent } from "../testing/reports.ts";
import { sentencesOf } from "./finding.ts";

const M3 = "http://m3:2380";
const LONE: ForeignCluster = {
  clusterId: "b",
  claimedUrl: M3,
  peerUrl: M3,
  isCaller: false,
  memberCount: 1,
  hasWrites: true,
};
const REFUSING = silent(3, { kind: "refusing", problem: "unknown authority. Give --cacert" });

function seeing(other: ForeignCluster, third: ReportedMember = REFUSING): ReturnType<typeof diagnoseMembers> {
  return diagnoseMembers([member(1, { foreignClusters: [other] }), member(2, { foreignClusters: [other] }), third]);
}

test("a single-member cluster at a member's address is one finding, which advises replacing the member, not a certificate", () => {
  for (const third of [REFUSING, silent(3), silent(3, { kind: "foreign" })]) {
    const diagnosis = seeing(LONE, third);
    assert.deepEqual([kinds(diagnosis), diagnosis.quorum.reachable], [["split"], 2]);
    const [finding] = diagnosis.findings;
    assert.match(finding!.title, /says that it has 1 member and has taken writes; this one has 3 members/);
    assert.doesNotMatch(sentencesOf(finding!), /cacert/);
    assert.equal(finding!.clusterCommand, "replace m3");
  }
  assert.deepEqual(kinds(seeing(LONE, member(3))), []);
});

test("one command is advised only where the reinstalled machine can have a credential of the original cluster", () => {
  const adviceWith = (report: Partial<SelfReport>): string =>
    diagnoseMembers([member(1, { foreignClusters: [LONE], ...report }), member(2), REFUSING]).findings[0]!.advice!;
  const certificates = [{ shownTo: "members", untilMs: Number.MAX_SAFE_INTEGER, renewer: "member" }] as const;
  assert.match(adviceWith({}), /"quorate cluster rejoin --endpoints=http:\/\/m1:2379"/);
  assert.match(adviceWith({ certificates, hasJoinSecret: true }), /"quorate cluster rejoin http:\/\/m1:2380"/);
  assert.doesNotMatch(adviceWith({ certificates }), /rejoin/);
});

test("quarantined writes are one finding, which names the directory if a member reports it", () => {
  const rescue = { shared: 1, rescued: 1, first: 2, sharedAuthVersion: 2 };
  const ends = { upTo: { term: 0, index: 0 }, lastEntry: { term: 2, index: 9 } };
  const record = { cause: "split", clusterId: "b", peerUrl: M3, revision: 5, rescue, ...ends } as const;
  const textWith = (own: UnmergedWrites): string =>
    diagnoseMembers([member(1, { unmerged: [record] }), member(2), member(3, { unmerged: [own] })])
      .findings.map(sentencesOf)
      .join("\n");
  assert.match(
    textWith({ ...record, forRoot: { directory: "/d/aside/x" } }),
    /^.*m3:2380 .* revision 5, .*merge \/d\/aside\/x --after-revision 1 --endpoints=http:\/\/m1:2379".*--dismiss --endpoints=.*$/,
  );
  assert.match(textWith(record), /in aside\/ of the data directory.*merge DIRECTORY/);
  assert.equal(textWith({ ...record, leftAtMs: 2000 }).split("\n").length, 2);
});

test("no finding advises dissolving a cluster that has other members or came from a restore", () => {
  assert.equal(seeing({ ...LONE, memberCount: 5 }).findings[0]!.clusterCommand, "replace m3 --with ADDRESS");
  const [restored] = seeing({ ...LONE, lineage: "successor" }).findings;
  assert.equal(restored!.clusterCommand, undefined);
  assert.match(restored!.advice!, /stop the old cluster's members, and keep their data/);
});

test("a lone member of etcd has to be stopped, because it cannot rejoin", () => {
  const { hasWrites: _, ...ofEtcd } = LONE;
  const [finding] = seeing(ofEtcd).findings;
  assert.match(finding!.advice!, /stop the member that runs there/);
  assert.equal(finding!.clusterCommand, "replace m3");
});

test("a member whose peers all answer as one larger cluster is not advised to rescue", () => {
  const foreignClusters = [2, 3].map((n) => ({ ...LONE, memberCount: 3, claimedUrl: `http://m${n}:2380` }));
  const { findings } = diagnoseMembers([member(1, { leader: null, foreignClusters }), silent(2), silent(3)]);
  assert.deepEqual(
    findings.flatMap(({ clusterCommand }) => clusterCommand ?? []),
    [],
  );
});

test("a foreign caller's report is worded as a claim, with no command to run on this side", () => {
  const caller = { ...LONE, isCaller: true, memberCount: 3, peerUrl: "http://x:2380", claimedUrl: "http://m1:2380" };
  const { findings, quorum } = diagnoseMembers([member(1, { foreignClusters: [caller] })]);
  assert.deepEqual([findings.length, findings[0]!.clusterCommand, quorum.reachable], [1, undefined, 1]);
  assert.match(
    sentencesOf(findings[0]!),
    /Possible split brain: a caller .* claims .* run "quorate cluster replace http:\/\/m1:2380" there/,
  );
});
