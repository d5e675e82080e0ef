/**
 * Reports a split brain: this cluster and another cluster both have a member at the same address.
 *
 * For example, the machine of member A is reinstalled and started while members B and C are down. The machine
 * bootstraps a new single-member cluster. When B and C return, they find that other cluster at A's address.
 *
 * What the other cluster says about itself is not authenticated, so the messages present it as unverified.
 */
import { type ClusterReport, type ForeignCluster, hasOwnCa, nameOf, type ReportedMember } from "../report.ts";
import { asWord, type Brief, type Finding, finding, replaceCommand } from "./finding.ts";

/**
 * The error text (`problem`) for a member at whose address a newly bootstrapped single-member cluster responds instead,
 * as after a reinstall of the machine. This error proves that the member itself is not running.
 */
export const LONE_CLUSTER_THERE = "a new cluster of one member answers at its address";
/** The problem of a member at whose address a process responds that has its IDs, but not this cluster's data. */
export const OTHER_HISTORY_THERE = "a member of another history answers at its address";
const OTHER_CLUSTER_THERE = "another cluster answers at its address";

/**
 * Returns the other cluster that this cluster's members have found responding at the address of `member` (a split
 * brain). Returns undefined if they have found none, or if `member` has sent a health report itself.
 */
export function clusterAt(member: ReportedMember, members: readonly ReportedMember[]): ForeignCluster | undefined {
  if (member.kind === "reported") return undefined;
  return foreignClustersIn(members).find((each) => !each.isCaller && member.peerUrls.includes(each.claimedUrl));
}

/**
 * True if a split brain with the cluster `other` can be resolved by `cluster rejoin`. That command makes the only
 * member of `other` leave it and join this cluster. etcd lacks the command, and is
 * recognized by not reporting `hasWrites`.
 */
export function canRejoin(other: ForeignCluster): boolean {
  return isLone(other) && other.hasWrites !== undefined && !other.isOtherHistory;
}

/**
 * True if the other cluster in a split brain has a single member and was bootstrapped from scratch. False if disaster
 * recovery created one of the two clusters from the other (`lineage`), because a restored cluster is meant to keep
 * running.
 */
function isLone({ memberCount, lineage }: ForeignCluster): boolean {
  return memberCount === 1 && lineage === undefined;
}

/**
 * Returns `members`, with one correction for a split brain. If another cluster responds at a member's address, the
 * member's `kind` is changed to "silent" (unreachable). The member is not at that address, so no credentials would help
 * to reach it.
 */
export function withDisplaced<Member extends ReportedMember>(members: readonly Member[]): readonly Member[] {
  if (foreignClustersIn(members).length === 0) return members;
  return members.map((member) => {
    const other = clusterAt(member, members);
    if (other === undefined) return member;
    if (other.isOtherHistory) return { ...member, kind: "silent", problem: OTHER_HISTORY_THERE };
    return { ...member, kind: "silent", problem: isLone(other) ? LONE_CLUSTER_THERE : OTHER_CLUSTER_THERE };
  });
}

/**
 * Returns the warnings in `found`, plus one for each split brain. If another cluster responds at the address of member
 * A, the warning "A is unreachable" is dropped, because the split-brain warning explains the cause.
 */
export function withSplits(report: ClusterReport, hasQuorum: boolean, found: readonly Finding[]): readonly Finding[] {
  const { members } = report;
  const all = foreignClustersIn(members);
  const displaced = members.flatMap((member) => {
    const other = clusterAt(member, members);
    return other === undefined ? [] : displacedFinding(member, other, report, hasQuorum);
  });
  // Another cluster is discovered in two ways: it responds at a member's address (`displaced`, above), or it connects
  // to a member (`isCaller`). Collect the clusters that were discovered only in the second way, each once, so that no
  // cluster is reported for both.
  const callers = all.filter((each) => {
    const same = all.filter(({ clusterId }) => clusterId === each.clusterId);
    return same[0] === each && same.every(({ isCaller }) => isCaller);
  });
  const former = new Map(all.filter(({ isFormer }) => isFormer).map((each) => [each.claimedUrl, each]));
  const isExplained = ({ kind, memberId }: Finding): boolean =>
    kind === "unreachable" && displaced.some((each) => each.memberId === memberId);
  return [
    ...displaced,
    ...callers.map((each) => callerFinding(each, report)),
    ...[...former.values()].map((each) => formerFinding(each, report)),
    ...found.filter((each) => !isExplained(each)),
  ];
}

/** Returns a description of a split brain. `own` has this cluster's member count and revision. */
export function splitText(
  other: ForeignCluster,
  own: { readonly memberCount: number; readonly revision: number },
): string {
  const headline = headlineOf(other);
  if (other.isFormer) return headline;
  const size =
    other.memberCount === undefined ? "does not report its size" : `says that it has ${membersText(other.memberCount)}`;
  const writes = other.hasWrites === undefined ? "" : ` and has taken ${other.hasWrites ? "writes" : "no writes"}`;
  const ownWrites = own.revision > 1 ? `has taken writes up to revision ${own.revision}` : "has taken no writes";
  // Both sides have the same IDs, so the status of either may show this text, and "this cluster" would be ambiguous.
  if (other.isUnknownMember) return `${headline} The caller's cluster ${size}${writes}.`;
  return `${headline} That cluster ${size}${writes}; this one has ${membersText(own.memberCount)} and ${ownWrites}.`;
}

function headlineOf(other: ForeignCluster): string {
  if (other.isFormer) {
    const server = other.clusterId === "" ? "a server that this cluster cannot verify" : "another cluster";
    return `Possible split brain: ${server} answers at ${other.claimedUrl}, the address of a member that a recovery left out.`;
  }
  const caller = `a caller that gives its address as ${other.peerUrl}`;
  if (other.isOtherHistory) {
    const who = other.isCaller ? `Possible split brain: ${caller}` : `Split brain: the member at ${other.claimedUrl}`;
    return `${who} has this cluster's ID, and data of another history.`;
  }
  if (other.isUnknownMember)
    return `Possible split brain: ${caller} has the cluster ID of the leader at ${other.claimedUrl}, which does not know it as a member.`;
  const claimed =
    other.lineage === "successor"
      ? "that a recovery has made its cluster in place of this one"
      : `${other.claimedUrl} for a member of another cluster`;
  const claim = other.isCaller
    ? `${caller} claims ${claimed}`
    : `another cluster answers at ${other.claimedUrl}, the address of a member of this one`;
  return `${other.isCaller ? "Possible split brain" : "Split brain"}: ${claim}.`;
}

function displacedFinding(
  member: ReportedMember,
  other: ForeignCluster,
  report: ClusterReport,
  hasQuorum: boolean,
): Finding {
  const name = nameOf(member);
  const about = (advice: string, briefAdvice: string, clusterCommand?: string): Finding =>
    finding("split", titleOf(other, report), {
      advice,
      brief: { title: briefTitleOf(other, report), advice: briefAdvice },
      memberId: member.id,
      ...(clusterCommand !== undefined && hasQuorum ? { clusterCommand } : {}),
    });
  if (other.lineage === "successor") {
    return about(
      `It also says that a restore or rescue has made it in place of this cluster. If that is true, ${RETIRE}`,
      `It says that a restore or rescue has made it in place of this cluster. If that is true, ${STOP_OLD}`,
    );
  }
  const when = hasQuorum ? "The command below" : 'Once this cluster has a quorum, "quorate cluster replace"';
  if (other.isOtherHistory) {
    const advice = `${OTHER_HISTORY} To go on with this cluster's data, stop that member; "quorate cluster merge" on its machine lists what only it has. ${when} then lets it join again.`;
    return about(advice, advice, replaceCommand(member, report));
  }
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
      `Clients that reach the machine of ${name} use other data, as happens after a reinstall. ${when} replaces that member, and prints what to run there; that data is kept in quarantine.`,
      replaceCommand(member, report),
    );
  }
  if ((other.memberCount ?? 1) === 1) {
    return about(
      `That happens when the machine of ${name} is reinstalled and started while the other members are down. If so, stop the member that runs ` +
        `there, and move its data directory away: "quorate cluster merge" can read its writes. ${when} then lets the machine join again.`,
      `If the machine of ${name} was reinstalled, stop the member there, and move its data directory away to keep its writes. ${when} then lets the machine join again.`,
      replaceCommand(member, report),
    );
  }
  const advice = `Check on the machine of ${name} which cluster it should belong to, and remove it from the other one. ${when} moves ${name} to another machine.`;
  return about(advice, advice, `${replaceCommand(member, report)} --with ADDRESS`);
}

function formerFinding(other: ForeignCluster, report: ClusterReport): Finding {
  const check = "Check that machine. If the old cluster runs there, even if reinstalled,";
  return finding("split", titleOf(other, report), {
    advice: `${check} ${RETIRE}`,
    brief: { advice: `${check} ${STOP_OLD}` },
  });
}

function callerFinding(other: ForeignCluster, report: ClusterReport): Finding {
  const about = (advice: string, brief: Brief): Finding =>
    finding("split", titleOf(other, report), { advice, brief: { ...brief, title: briefTitleOf(other, report) } });
  if (other.isOtherHistory) {
    const advice = `${OTHER_HISTORY} Ask for the status on the machine of ${other.peerUrl} too, and stop the members of the history that you give up.`;
    return about(advice, { advice });
  }
  if (other.isUnknownMember || other.lineage === "successor") {
    const check = `The claim is unverified, so first run "quorate cluster status" on the machine of ${other.peerUrl}, if it is yours.`;
    const [condition, remedy, step] = other.isUnknownMember
      ? [
          `If the machine of ${other.claimedUrl} was reinstalled`,
          "its cluster lacks the earlier data: stop that cluster's members, and ask for the status at the caller again",
          "stop its cluster's members",
        ]
      : [
          "If a recovered cluster runs there",
          "decide which of the two goes on, and stop the members of the other",
          "stop the members of one of the two",
        ];
    return about(
      `${check} ${condition}, ${remedy}. Keep all data directories: each side may have writes that the other lacks.`,
      { advice: `${check} ${condition}, ${step}, but keep all data directories.` },
    );
  }
  const there = `"quorate cluster status" on the machine of ${other.peerUrl} shows whether the claim is true.`;
  if (other.lineage === "predecessor") {
    return about(
      `${there} This cluster began with a restore or rescue, and cannot fence that one. If that is the old cluster, ${RETIRE}`,
      { advice: `${there} If that is the old cluster, ${STOP_OLD}` },
    );
  }
  const replace = `cluster replace ${asWord(other.claimedUrl, "MEMBER")}`;
  if (report.members.length > 1) {
    const condition = `${there} If this machine belongs to this cluster,`;
    const remoteCommand = `${replace} --with ADDRESS`;
    return about(`${condition} run "quorate ${remoteCommand}" there.`, {
      advice: `${condition} run this there:`,
      remoteCommand,
    });
  }
  const condition = `${there} If this machine was reinstalled and belongs to that cluster,`;
  const rejoin = rejoinCommand(report, other.peerUrl, undefined);
  return about(
    `${condition} ${rejoin === null ? "" : `${rejoin} here ends the split. Or `}run "quorate ${replace}" there. ` +
      "It prints the command that ends the split here. This cluster's data is kept in quarantine.",
    {
      advice: `${condition} run this there, which prints how to end the split here, and keeps this cluster's data in quarantine:`,
      remoteCommand: replace,
    },
  );
}

/**
 * Returns the `cluster rejoin` command, in quotes, that resolves a split brain. The operator runs it on a reinstalled
 * machine that has bootstrapped its own cluster, to return that machine to the original cluster. `peerUrl` and
 * `clientUrl` are the URLs of a voter of the original cluster.
 *
 * Returns null if the clusters use built-in CAs without --join-secret. The reinstalled machine then has no credential
 * for the original cluster, and needs a join token. A finding never has one, because its reader could become a voter.
 */
function rejoinCommand({ members }: ClusterReport, peerUrl?: string, clientUrl?: string): string | null {
  if (members.some(({ report }) => report?.hasJoinSecret))
    return `"quorate cluster rejoin ${asWord(peerUrl, "PEER-URL")}"`;
  return hasOwnCa(members) ? null : `"quorate cluster rejoin --endpoints=${asWord(clientUrl, "CLIENT-URL")}"`;
}

const OTHER_HISTORY =
  "That happens when members start with empty or restored disks while others keep theirs. The two histories never mix: keep all data directories.";
const STOP_OLD =
  "stop the old cluster's members, and keep their data directories, which may have writes that the new one lacks.";
const RETIRE = `${STOP_OLD} Their machines can join the new cluster with another --data-dir.`;

function titleOf(other: ForeignCluster, { members, revision }: ClusterReport): string {
  return splitText(other, { memberCount: members.length, revision });
}

/** Keeps the sizes and the writes of both clusters, by which the operator chooses the one that goes on. */
function briefTitleOf(other: ForeignCluster, { members, revision }: ClusterReport): string {
  if (other.isFormer || other.memberCount === undefined) return headlineOf(other);
  const factsOf = (count: number, hasWrites?: boolean): string =>
    membersText(count) + (hasWrites === undefined ? "" : `, ${hasWrites ? "writes" : "no writes"}`);
  const theirs = factsOf(other.memberCount, other.hasWrites);
  const facts = other.isUnknownMember
    ? `the caller reports ${theirs}`
    : `that one reports ${theirs}; this one: ${factsOf(members.length, revision > 1)}`;
  return `${headlineOf(other).slice(0, -1)} (${facts}).`;
}

function foreignClustersIn(members: readonly ReportedMember[]): ForeignCluster[] {
  return members.flatMap(({ report }) => report?.foreignClusters ?? []);
}

function membersText(count: number): string {
  return count === 1 ? "1 member" : `${count} members`;
}
