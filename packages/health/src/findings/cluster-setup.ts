/** Notes about a cluster's setup: learners, an even number of voters, unsafe or unequal flags, and version skew. */
import { backupValuesOf } from "../backup-reports.ts";
import { isObserverMember, nameOf, type ReportedMember, type SelfReport } from "../report.ts";
import type { SharedSettings } from "../shell-quoting.ts";
import type { Quorum } from "../votes.ts";
import { promotionObstacleOf } from "./database-quota.ts";
import { type Finding, failures, finding, isReachable, namedReportsOf, ROLL } from "./finding.ts";

export function clusterSetupFindings(members: readonly ReportedMember[], { voters, witness }: Quorum): Finding[] {
  const findings = members
    .filter((member) => member.isLearner && isReachable(member) && !isObserverMember(member))
    .map((member) => {
      const title = `${nameOf(member)} is a learner: it stores everything and has no vote.`;
      const obstacle = promotionObstacleOf(member.report, namedReportsOf(members));
      const remedy = obstacle
        ? { advice: `It is not promoted: ${obstacle}.` }
        : { commands: [`member promote ${member.id}`] };
      return finding("learner", title, { memberId: member.id, ...remedy });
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
  return [...findings, ...settingsFindings(members)];
}

const SKEW = {
  effect: "Leases and locks may expire early.",
  brief: {
    advice:
      "Leases and locks may expire early. Give all members the same value, and at most double or halve it in each rolling restart.",
  },
};

/** Compares each shared setting among the members that report it. Notes, so that a rolling restart can change one. */
function settingsFindings(members: readonly ReportedMember[]): Finding[] {
  const reports = namedReportsOf(members.filter((member) => !isObserverMember(member)));
  const settings = reports.map(comparedSettingsOf);
  const differing = [...new Set(settings.flatMap(Object.keys))].filter(
    (flag) => new Set(settings.map((each) => each[flag]).filter((value) => value !== undefined)).size > 1,
  );
  const viewsOf = (flag: string): string[] =>
    settings.flatMap(({ [flag]: value }, i) =>
      value === undefined ? [] : `${reports[i]!.name} ${value ?? "default"}`,
    );
  return (["election-timeout-skew", "settings-differ"] as const).flatMap((kind) => {
    const isSkew = kind === "election-timeout-skew";
    const all = differing
      .filter((flag) => (flag === "election-timeout") === isSkew)
      .map((flag) => `--${flag} (${viewsOf(flag).join(", ")})`);
    const details = { ...(isSkew && SKEW), clusterCommand: ROLL };
    return all.length === 0 ? [] : finding(kind, `Members differ in ${all.join(", ")}.`, details);
  });
}

/** Adds what every user may see. */
function comparedSettingsOf({ settings, backups, electionTimeoutMs }: SelfReport): SharedSettings {
  return {
    ...settings?.forRoot,
    "election-timeout": electionTimeoutMs?.toString(),
    ...(backups?.settings ? backupValuesOf(backups.settings) : settings && { "backup-to": null }),
    // backups.ts compares the recipients, which are too long to print.
    "backup-encrypt-to": undefined,
  };
}
