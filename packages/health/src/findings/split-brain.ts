/**
 * Reports a split brain: two clusters that both list a member at the same address. This happens when a reinstalled
 * machine bootstraps its own cluster while the other members are down. What the other cluster says about itself is not
 * authenticated, so the messages present it as unverified.
 */
import { type ClusterReport, type ForeignCluster, hasOwnCa, nameOf, type ReportedMember } from "../report.ts";
import { asWord, type Finding, finding, replaceCommand } from "./finding.ts";

/**
 * The error text (`problem`) for a member whose machine has bootstrapped a new cluster. This error proves that the
 * member is not running.
 */
export const LONE_CLUSTER_THERE = "a new cluster of one member answers at its address";
const OTHER_CLUSTER_THERE = "another cluster answers at its address";

/**
 * Returns the other cluster that responds at the address of `member`, according to that member's peers; undefined if
 * there is none, or if `member` has sent its own report.
 */
export function clusterAt(member: ReportedMember, members: readonly ReportedMember[]): ForeignCluster | undefined {
  if (member.kind === "reported") return undefined;
  return foreignClustersIn(members).find((each) => !each.isCaller && member.peerUrls.includes(each.claimedUrl));
}

/**
 * True if the other cluster supports `cluster rejoin`, the command that makes its only member leave that cluster and
 * join this one. etcd and earlier Quorate releases lack that command, and are recognized by not reporting `hasWrites`.
 */
export function canRejoin(other: ForeignCluster): boolean {
  return isLone(other) && other.hasWrites !== undefined;
}

/**
 * True for a newly bootstrapped single-member cluster. A restored cluster does not count, because it is meant to keep
 * running.
 */
function isLone({ memberCount, lineage }: ForeignCluster): boolean {
  return memberCount === 1 && lineage === undefined;
}

/**
 * Returns `members`, but reclassifies a member as "silent" (unreachable) if another cluster responds at its address,
 * because no credentials would help to reach the member.
 */
export function withDisplaced<Member extends ReportedMember>(members: readonly Member[]): readonly Member[] {
  if (foreignClustersIn(members).length === 0) return members;
  return members.map((member) => {
    const other = clusterAt(member, members);
    if (other === undefined) return member;
    return { ...member, kind: "silent", problem: isLone(other) ? LONE_CLUSTER_THERE : OTHER_CLUSTER_THERE };
  });
}

/**
 * Returns `found` plus a report of each split brain. If another cluster responds at a member's address, the split-brain
 * report replaces the report that the member is unreachable.
 */
export function withSplits(report: ClusterReport, hasQuorum: boolean, found: readonly Finding[]): readonly Finding[] {
  const { members } = report;
  const all = foreignClustersIn(members);
  const displaced = members.flatMap((member) => {
    const other = clusterAt(member, members);
    return other === undefined ? [] : displacedFinding(member, other, report, hasQuorum);
  });
  // Create one report for each other cluster that has connected to a member. Skip a cluster that also responds at a
  // member's address, because that case is reported separately.
  const callers = all.filter((each) => {
    const same = all.filter(({ clusterId }) => clusterId === each.clusterId);
    return same[0] === each && same.every(({ isCaller }) => isCaller);
  });
  const isExplained = ({ kind, memberId }: Finding): boolean =>
    kind === "unreachable" && displaced.some((each) => each.memberId === memberId);
  return [
    ...displaced,
    ...callers.map((each) => callerFinding(each, report)),
    ...found.filter((each) => !isExplained(each)),
  ];
}

/** Returns a description of a split brain. `own` has this cluster's member count and revision. */
export function splitText(
  other: ForeignCluster,
  own: { readonly memberCount: number; readonly revision: number },
): string {
  const size =
    other.memberCount === undefined ? "does not report its size" : `says that it has ${membersText(other.memberCount)}`;
  const writes = other.hasWrites === undefined ? "" : ` and has taken ${other.hasWrites ? "writes" : "no writes"}`;
  const ownWrites = own.revision > 1 ? `has taken writes up to revision ${own.revision}` : "has taken no writes";
  const claim = other.isCaller
    ? `a caller that gives its address as ${other.peerUrl} claims ${other.claimedUrl} for a member of another cluster`
    : `another cluster answers at ${other.claimedUrl}, the address of a member of this one`;
  return `${other.isCaller ? "Possible split brain" : "Split brain"}: ${claim}. That cluster ${size}${writes}; this one has ${membersText(own.memberCount)} and ${ownWrites}.`;
}

function displacedFinding(
  member: ReportedMember,
  other: ForeignCluster,
  report: ClusterReport,
  hasQuorum: boolean,
): Finding {
  const name = nameOf(member);
  const about = (advice: string, clusterCommand?: string): Finding =>
    finding("degraded", "split", titleOf(other, report), {
      advice,
      memberId: member.id,
      ...(clusterCommand !== undefined && hasQuorum ? { clusterCommand } : {}),
    });
  if (other.lineage === "successor") {
    return about(
      `It also says that a restore or rescue has made it in place of this cluster. If that is true, ${RETIRE}`,
    );
  }
  const when = hasQuorum ? "The command below" : 'Once this cluster has a quorum, "quorate cluster replace"';
  if (canRejoin(other)) {
    const voter = report.members.find(({ kind, isLearner }) => kind === "reported" && !isLearner);
    const rejoin = hasQuorum ? rejoinCommand(report, voter?.peerUrls[0], voter?.clientUrls[0]) : null;
    const remedy =
      rejoin === null
        ? `${when} prints the one that ends the split there, and keeps that data in quarantine.`
        : `On that machine, ${rejoin} ends the split, and keeps that data in quarantine. If that machine has other settings or lacks the credentials, use the command below.`;
    return about(
      `That happens when the machine of ${name} is reinstalled and started while the other members are down. Clients that reach it use ` +
        `other data. ${remedy}`,
      replaceCommand(member, report),
    );
  }
  if ((other.memberCount ?? 1) === 1) {
    return about(
      `That happens when the machine of ${name} is reinstalled and started while the other members are down. If so, stop the member that runs ` +
        `there, and move its data directory away: "quorate cluster merge" can read its writes. ${when} then lets the machine join again.`,
      replaceCommand(member, report),
    );
  }
  return about(
    `Check on the machine of ${name} which cluster it should belong to, and remove it from the other one. ${when} moves ${name} to another machine.`,
    `${replaceCommand(member, report)} --with ADDRESS`,
  );
}

function callerFinding(other: ForeignCluster, report: ClusterReport): Finding {
  const replace = `quorate cluster replace ${asWord(other.claimedUrl, "MEMBER")}`;
  const there = `"quorate cluster status" on the machine of ${other.peerUrl} shows whether the claim is true.`;
  const rejoin = rejoinCommand(report, other.peerUrl, undefined);
  const remedy =
    other.lineage === "predecessor"
      ? `This cluster has replaced that one by a restore or rescue, and cannot fence it: ${RETIRE}`
      : report.members.length === 1
        ? `If this machine was reinstalled and belongs to that cluster, ${rejoin === null ? "" : `${rejoin} here ends the split. Or `}` +
          `run "${replace}" there. It prints the command that ends the split here. This cluster's data is kept in quarantine.`
        : `If this machine belongs to this cluster, run "${replace} --with ADDRESS" there.`;
  return finding("degraded", "split", titleOf(other, report), { advice: `${there} ${remedy}` });
}

/**
 * Returns the quoted command that resolves a split brain, to be run on the reinstalled machine that has bootstrapped
 * its own cluster. `peerUrl` and `clientUrl` belong to a voter of the original cluster. Returns null if the clusters
 * use built-in CAs without --join-secret. The machine then has no credential for the original cluster, and needs a join
 * token.
 */
function rejoinCommand({ members }: ClusterReport, peerUrl?: string, clientUrl?: string): string | null {
  if (members.some(({ report }) => report?.hasJoinSecret))
    return `"quorate cluster rejoin ${asWord(peerUrl, "PEER-URL")}"`;
  return hasOwnCa(members) ? null : `"quorate cluster rejoin --endpoints=${asWord(clientUrl, "CLIENT-URL")}"`;
}

const RETIRE =
  "stop the old cluster's members, and keep their data directories, which may have writes that the new one lacks. Their machines can join " +
  "the new cluster with another --data-dir.";

function titleOf(other: ForeignCluster, { members, revision }: ClusterReport): string {
  return splitText(other, { memberCount: members.length, revision });
}

function foreignClustersIn(members: readonly ReportedMember[]): ForeignCluster[] {
  return members.flatMap(({ report }) => report?.foreignClusters ?? []);
}

function membersText(count: number): string {
  return count === 1 ? "1 member" : `${count} members`;
}
