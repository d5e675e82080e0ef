/**
 * Which servers enforce limits and suspensions. etcd and Quorate before 2.0.0 store them like any permission or role, but
 * ignore them, so a client that connects to such a server would get around them.
 */
import { observersOf } from "./observer-status.ts";
import { type ClusterReport, nameOf, type ReportedMember } from "./report.ts";

/** A member or an observer. */
export interface ServerRelease {
  readonly id: string;
  readonly name: string;
  /** Such as "etcd 3.6.4" or "Quorate 1.3.0". It is "", or has no number of Quorate's, if the server did not tell. */
  readonly release: string;
}

export interface LimitSupport {
  /** The servers that are known to ignore limits and suspensions. */
  readonly ignoring: readonly ServerRelease[];
  /** The servers that could not be asked. */
  readonly unknown: readonly ServerRelease[];
}

/** `cluster status` adds `release`, because it makes up a report for a member that refuses to give one. */
type Member = ReportedMember & { readonly release?: string };

const FIRST_ENFORCING_MAJOR = 2;

/** Sorts out the members, and the observers that are not gone. */
export function checkLimitSupport(report: ClusterReport & { readonly members: readonly Member[] }): LimitSupport {
  const members = report.members.map((member) => ({ id: member.id, name: nameOf(member), release: releaseOf(member) }));
  const observers = observersOf(report)
    .filter(({ condition }) => condition !== "gone")
    .map(({ id, name, version }) => ({ id, name, release: `Quorate ${version}` }));

  const servers = [...members, ...observers];
  return {
    ignoring: servers.filter(({ release }) => judgeRelease(release) === "ignores"),
    unknown: servers.filter(({ release }) => judgeRelease(release) === "unknown"),
  };
}

function releaseOf({ release, report, etcdVersion }: Member): string {
  if (release) return release;
  if (etcdVersion !== null) return `etcd ${etcdVersion}`;
  if (report === null) return "";
  return report.version.startsWith("etcd ") ? report.version : `Quorate ${report.version}`;
}

function judgeRelease(release: string): "enforces" | "ignores" | "unknown" {
  if (/^etcd \S+$/.test(release)) return "ignores";

  const major = /^Quorate (\d+)\./.exec(release)?.[1];
  if (major === undefined) return "unknown";
  return Number(major) >= FIRST_ENFORCING_MAJOR ? "enforces" : "ignores";
}
