/** Notes about a cluster's setup: learners, an even number of voters, unsafe or unequal flags, and version skew. */
import { isObserverMember, nameOf, type ReportedMember } from "../report.ts";
import type { Quorum } from "../votes.ts";
import { type Finding, failures, finding, isReachable, namedReportsOf, ROLL } from "./finding.ts";

export function clusterSetupFindings(members: readonly ReportedMember[], { voters, witness }: Quorum): Finding[] {
  const findings = members
    .filter((member) => member.isLearner && isReachable(member) && !isObserverMember(member))
    .map((member) => {
      const title = `${nameOf(member)} is a learner: it stores everything and has no vote.`;
      return finding("learner", title, { memberId: member.id, commands: [`member promote ${member.id}`] });
    });
  if (voters > 0 && voters % 2 === 0 && witness === undefined) {
    const survived = failures(Math.ceil(voters / 2) - 1);
    const title = `${voters} voting members survive ${survived}, the same as ${voters - 1}: use an odd number.`;
    const hasEtcd = members.some(
      ({ etcdVersion, report }) => etcdVersion !== null || report?.version.startsWith("etcd"),
    );
    const advice = 'Without another machine, "quorate cluster witness LOCATION" adds a vote on shared storage.';
    findings.push(
      finding("even-voters", title, {
        advice: voters <= 4 && !hasEtcd ? advice : "",
        clusterCommand: "resize ADDRESSES",
      }),
    );
  }
  const unsynced = namedReportsOf(members).flatMap(({ name, isUnsynced }) => (isUnsynced === true ? name : []));
  if (unsynced.length > 0) {
    const title = `${unsynced.join(", ")} ${unsynced.length === 1 ? "runs" : "run"} with --unsafe-no-fsync.`;
    const effect = "A power failure can lose acknowledged writes.";
    findings.push(finding("unsynced", title, { effect, clusterCommand: ROLL }));
  }
  // Leave observers that run as learners out of the version comparison. If the voters run etcd, such an observer's
  // version always differs from theirs.
  const versions = members
    .filter((member) => !isObserverMember(member))
    .flatMap(({ id, name, report, etcdVersion }) => {
      const version = report?.version ?? (etcdVersion === null ? null : `etcd ${etcdVersion}`);
      return version === null ? [] : { name: nameOf({ id, name }), version };
    });
  if (new Set(versions.map(({ version }) => version)).size > 1) {
    const views = versions.map(({ name, version }) => `${name} ${version}`).join(", ");
    findings.push(finding("version-skew", `Members run different versions (${views}).`, { clusterCommand: ROLL }));
  }
  return [...findings, ...electionTimeoutFindings(members)];
}

/** A note, so that the rolling restart which changes the timeout can finish. */
function electionTimeoutFindings(members: readonly ReportedMember[]): Finding[] {
  const reports = namedReportsOf(members.filter((member) => !isObserverMember(member))).filter(
    ({ electionTimeoutMs }) => electionTimeoutMs !== undefined,
  );
  if (new Set(reports.map(({ electionTimeoutMs }) => electionTimeoutMs)).size <= 1) return [];
  const views = reports.map(({ name, electionTimeoutMs }) => `${name} ${electionTimeoutMs} ms`).join(", ");
  const title = `Members have different election timeouts (${views}), so leases and locks may expire early.`;
  return [finding("election-timeout-skew", title, { clusterCommand: ROLL })];
}
