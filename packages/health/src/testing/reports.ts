/** Builds fake cluster reports for the tests of findings. */
import { type Diagnosis, type DiagnosisOptions, diagnose } from "../diagnosis.ts";
import type { Holding } from "../holdings.ts";
import type { ClusterReport, ReportedMember, SelfReport } from "../report.ts";

export const NOW_MS = 1_800_000_000_000;
export const DAY_MS = 86_400_000;

/** Returns a fake member that is a follower of member 1 in term 2, unless these fields are overridden. */
export function member(
  n: number,
  report: Partial<SelfReport> = {},
  rest: Partial<ReportedMember> = {},
): ReportedMember {
  return {
    id: `a${n}`,
    name: `m${n}`,
    isLearner: false,
    peerUrls: [`http://m${n}:2380`],
    clientUrls: [`http://m${n}:2379`],
    kind: "reported",
    report: {
      id: `a${n}`,
      version: "3.7.1",
      leader: "a1",
      term: 2,
      committedIndex: 100,
      appliedIndex: 100,
      databaseBytes: 50,
      databaseBytesInUse: 10,
      quotaBytes: 100,
      isDefragmenting: false,
      certificates: [],
      followers: [],
      ...report,
    },
    etcdVersion: null,
    roundTripMs: 1,
    problem: null,
    ...rest,
  };
}

export function silent(n: number, rest: Partial<ReportedMember> = {}): ReportedMember {
  return member(n, {}, { kind: "silent", report: null, problem: "connection refused", ...rest });
}

export function cluster(members: readonly ReportedMember[], rest: Partial<ClusterReport> = {}): ClusterReport {
  return { askedId: "a1", revision: 42, members, alarms: [], ...rest };
}

export function diagnoseMembers(
  members: readonly ReportedMember[],
  rest: Partial<ClusterReport> = {},
  options?: DiagnosisOptions,
): Diagnosis {
  return diagnose(cluster(members, rest), NOW_MS, options);
}

export function kinds({ findings }: Diagnosis): string[] {
  return findings.map(({ kind }) => kind);
}

export function titles({ findings }: Diagnosis): string[] {
  return findings.map(({ title }) => title);
}

/** Returns what a user holds, or for storage a role. */
export function holding(limit: string, name: string, used: number, max = -1, rest: Partial<Holding> = {}): Holding {
  return {
    limit,
    kind: limit === "storage" ? "role" : "user",
    name,
    used,
    max,
    refusals: 0,
    refusedAgoMs: -1,
    ...rest,
  };
}
