/**
 * The first start of a member that joins an existing cluster: fetches the member list from its peers, finds its own
 * entry, and checks version compatibility. The IDs come from the cluster, not from the configuration.
 */

import { type Bootstrap, BootstrapError, fanOut } from "@quorate/member";
import { idText, type Member, mayJoin, parseVersion, VERSIONS } from "@quorate/membership";
import { assert } from "@quorate/platform";
import {
  type ClusterConfig,
  checkDuplicates,
  isWrittenTheSame,
  otherUrls,
  ownMember,
  rejectIfAlreadyStarted,
  rejectIfKnownToPeers,
  UrlComparison,
} from "./configured-cluster.ts";
import type { DiscoveryDeps } from "./discovery-deps.ts";
import type { ClusterMember } from "./initial-cluster.ts";
import { addAdvice } from "./operator-advice.ts";

/** The timeout for a peer's member list. */
const MEMBERS_TIMEOUT_MS = 10_000;

/**
 * Joins an existing cluster. `cluster` has the members from the configuration or DNS. Rejects with
 * {@link BootstrapError}.
 */
export async function joinCluster(
  config: ClusterConfig,
  cluster: readonly ClusterMember[],
  deps: DiscoveryDeps,
): Promise<Bootstrap> {
  const own = ownMember(config, cluster);
  checkDuplicates("initial cluster", cluster);
  if (config.discovery !== null) {
    throw new BootstrapError("discovery URL should not be set when joining existing initial cluster");
  }
  const { clusterId, members, matched } = await runningCluster(cluster, own, deps);
  const memberId = matched.get(own)!;
  // Reject a member that has started before and lost its data. etcd would continue here, and the member could vote
  // twice in one term. The operator must remove the member and add it again instead.
  await rejectIfAlreadyStarted({ clusterId, members }, memberId, own, deps);
  // Ask the other peers too. The peer that sent the member list might lag, and not yet have the entry that marks this
  // member as started.
  await rejectIfKnownToPeers(memberId, own, otherUrls(cluster, own), deps);
  const others = [...matched].flatMap(([each, id]) => (each === own ? [] : [{ id, peerUrls: each.peerUrls }]));
  await checkVersions(config, others, members, deps);
  if (members.filter((each) => each.isLearner).length > config.maxLearners)
    throw new BootstrapError("membership: too many learner members in cluster");
  const listed = members.find(({ id }) => id === memberId);
  assert(listed?.clientUrls.length === 0, "a member joins under an id that the cluster lists, and that has never run");
  return { kind: "join", memberId, clusterId, members, token: config.initialClusterToken };
}

/**
 * Queries the peers in order, and returns the first member list that matches the configured members. Rejects with
 * {@link BootstrapError} if no list matches.
 *
 * A peer with a different list may just be lagging, or may still be joining and have an empty list. Such a peer is
 * skipped instead of waited for: it needs a leader to catch up, and electing a leader may need this member's vote.
 */
async function runningCluster(
  cluster: readonly ClusterMember[],
  own: ClusterMember,
  deps: DiscoveryDeps,
): Promise<{ clusterId: bigint; members: readonly Member[]; matched: ReadonlyMap<ClusterMember, bigint> }> {
  let problem = "could not retrieve cluster information from the given URLs";
  let mismatch: BootstrapError | null = null;
  for (const url of otherUrls(cluster, own)) {
    const answer = await deps.peers.members([url], MEMBERS_TIMEOUT_MS);
    if (answer.kind === "unreachable") {
      deps.log.warn("failed to get cluster response", { address: `${url}/members`, error: answer.message });
      continue;
    }
    if (answer.members.length === 0) {
      problem = "failed to get raft cluster member(s) from the given URLs";
      continue;
    }
    const { clusterId } = answer;
    const members = [...answer.members].sort((a, b) => (a.id < b.id ? -1 : 1));
    const matched = await matchMembers(cluster, members, deps);
    if (typeof matched !== "string") return { clusterId, members, matched };
    mismatch ??= new BootstrapError(`error validating peerURLs ${clusterText(clusterId, members)}: ${matched}`, {
      advice: addAdvice(own, members),
    });
  }
  throw mismatch ?? new BootstrapError(`cannot fetch cluster info from peer urls: ${problem}`);
}

/**
 * Maps each configured member to its ID in the running cluster, or returns why the two lists do not match, in etcd's
 * wording.
 */
async function matchMembers(
  cluster: readonly ClusterMember[],
  running: readonly Member[],
  deps: DiscoveryDeps,
): Promise<ReadonlyMap<ClusterMember, bigint> | string> {
  if (running.length !== cluster.length) return "member count is unequal";
  const comparison = new UrlComparison(deps);
  const ids = new Map<ClusterMember, bigint>();
  const unmatched: Member[] = [];
  for (const member of running) {
    const same = cluster.find((each) => isWrittenTheSame(member.peerUrls, each.peerUrls));
    if (same === undefined) unmatched.push(member);
    else ids.set(same, member.id);
  }
  for (const member of unmatched) {
    let problem: string | null = "";
    for (const each of cluster.filter((each) => !ids.has(each))) {
      problem = await comparison.difference(member.peerUrls, each.peerUrls);
      if (problem !== null) continue;
      ids.set(each, member.id);
      break;
    }
    if (problem === null) continue;
    const urls = `[${member.peerUrls.join(" ")}]`;
    return `PeerURLs: no match found for existing member (${idText(member.id)}, ${urls}), last resolver error (${problem})`;
  }
  // The configured list and the running cluster's list have the same length. So they match only if no configured member
  // was matched twice.
  return ids.size === cluster.length ? ids : "member count is unequal";
}

/**
 * Checks that this server's version may join the cluster. `others` are the other members. Rejects if
 * none of them responds, or if any of them runs a cluster version that this server does not support.
 *
 * The check also asks the other members whether a downgrade is in progress, and takes no response to mean no. They need
 * a quorum to answer that, so the question is skipped if they have no quorum without this member. For example, a
 * single-member cluster A has just added B. If B asked, B would wait for A's answer while A waits for B to start.
 */
export async function checkVersions(
  config: Pick<ClusterConfig, "electionTicks" | "heartbeatMs">,
  others: readonly Pick<Member, "id" | "peerUrls">[],
  members: readonly Member[],
  { peers, log }: Pick<DiscoveryDeps, "peers" | "log">,
): Promise<void> {
  const timeoutMs = 5000 + 2 * config.electionTicks * config.heartbeatMs;
  const { answers } = await fanOut(others, async ({ id, peerUrls }) => {
    const fields = { "remote-member-id": idText(id) };
    const version = await peers.version(peerUrls, timeoutMs);
    if (version.kind === "unreachable") {
      log.warn("failed to get version", fields);
      return null;
    }
    const cluster = version.cluster ?? "not_decided";
    if (parseVersion(cluster) === null) {
      const told = { ...fields, "remote-member-cluster-version": cluster };
      log.warn("failed to parse cluster version of remote member", told);
    }
    return cluster;
  });
  const versions = others.map((other) => answers.get(other) ?? null);
  const there = new Set([...answers.keys()].map(({ id }) => id));
  const urls = hasQuorum(members, there) ? others.flatMap(({ peerUrls }) => peerUrls) : [];
  const downgrade = await peers.downgradeEnabled(urls, timeoutMs);
  const isDowngradeEnabled = downgrade.kind === "answered" && downgrade.isEnabled;
  if (mayJoin(VERSIONS.etcd, versions, isDowngradeEnabled)) return;
  log.warn("cluster version of remote members is not compatible", {
    "cluster-versions": versions,
    "server-version": VERSIONS.etcd,
    "downgrade-enabled": isDowngradeEnabled,
  });
  throw new BootstrapError("incompatible with current running cluster");
}

function hasQuorum(members: readonly Member[], there: ReadonlySet<bigint>): boolean {
  const voters = members.filter((each) => !each.isLearner);
  return voters.filter(({ id }) => there.has(id)).length > voters.length / 2;
}

/** Formats the cluster as etcd does in the "error validating peerURLs" message. */
function clusterText(clusterId: bigint, members: readonly Member[]): string {
  const texts = members.map(
    ({ id, peerUrls, isLearner, name, clientUrls }) =>
      `&{ID:${idText(id)} RaftAttributes:{PeerURLs:[${peerUrls.join(" ")}] IsLearner:${isLearner}} ` +
      `Attributes:{Name:${name} ClientURLs:[${clientUrls.join(" ")}]}}`,
  );
  return `{ClusterID:${idText(clusterId)} Members:[${texts.join(" ")}] RemovedMemberIDs:[]}`;
}
