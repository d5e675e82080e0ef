/**
 * Makes one attempt to find the cluster of an observer that has no WAL yet, and decides how the observer receives its
 * data. An observer normally runs outside the member list. But etcd replicates only to
 * members, so with etcd the observer must be in the member list, as a learner (learner.ts).
 *
 * The observer fetches the member list from its configured peer URLs (the seeds), and asks each member whether it can
 * replicate to observers outside the list. The first case that applies is used:
 *
 * 1. The list already has a learner for this observer: run as that learner.
 * 2. At least one member can replicate to observers: run outside the member list, with a random ID.
 * 3. Some members have not responded: wait.
 * 4. All members have responded that they cannot: join as a new learner.
 *
 * Invariant: the observer adds a new learner only if every member has responded, because that changes the membership.
 */

import { type Bootstrap, BootstrapError, fanOut, type Unreachable } from "@quorate/member";
import { idText, type Member, parseVersion, VERSIONS } from "@quorate/membership";
import { assert, type Log } from "@quorate/platform";
import type { MemberList, PeerQueries } from "../bootstrap/discovery-deps.ts";
import { checkVersions } from "../bootstrap/join-existing-cluster.ts";
import { isOwnLearner, type ObserverAddress } from "./learner.ts";

export interface ObserverQueries extends PeerQueries {
  feedsObservers(
    urls: readonly string[],
    limitMs: number,
  ): Promise<{ readonly kind: "feeds" | "does not feed" } | Unreachable>;
}

export interface Search {
  readonly config: ObserverAddress & { readonly electionTicks: number; readonly heartbeatMs: number };
  /**
   * True if the observer may enter the member list as a Raft learner, instead of running outside the list. False in a
   * cluster with the built-in CA, because an observer's certificate does not allow it to send Raft messages.
   */
  readonly mayBeLearner: boolean;
  /** Returns a random member ID. */
  readonly newId: () => bigint;
  readonly seeds: readonly string[];
  /**
   * The hexadecimal ID of the cluster to prefer if the configured peer URLs lead to several clusters; "" for no
   * preference.
   */
  readonly clusterId: string;
  readonly client: ObserverQueries;
  readonly log: Log;
  /** Joins the cluster as a learner. Resolves with the learner's identity, or with a human-readable reason to retry. */
  readonly becomeLearner: (list: MemberList) => Promise<Bootstrap | string>;
}

const ANSWER_MS = 2000;

/**
 * Resolves with the observer's identity, or with a human-readable reason to retry. Rejects with {@link BootstrapError},
 * or as `becomeLearner` does.
 */
export async function observeCluster(search: Search): Promise<Bootstrap | string> {
  const { config, client, becomeLearner } = search;
  const list = await listOfSeeds(search, client);
  if (typeof list === "string") return list;
  const { clusterId, members } = list;
  const own = search.mayBeLearner ? members.find((each) => isOwnLearner(config, each)) : undefined;
  const others = members.filter((each) => each !== own);
  const { answers, problems } = await fanOut(others, ({ peerUrls }) => client.feedsObservers(peerUrls, ANSWER_MS));
  const isFed = [...answers.values()].some(({ kind }) => kind === "feeds");
  if (own === undefined && !isFed && problems.length > 0) {
    return `waiting for a member that serves observers, or for all to say that they do not: ${problems.join("; ")}`;
  }
  const answering = [...answers.keys()];
  if (!(await hasFittingVersion(answering, members, search)))
    return "waiting for the members to elect their first leader";
  if (own !== undefined || !isFed) {
    assert(
      own !== undefined || answering.length === members.length,
      "a learner is added only if every member has answered",
    );
    return becomeLearner(list);
  }
  return { kind: "observer", memberId: search.newId(), clusterId, members, token: "" };
}

/** Resolves with the member list of the cluster that the seeds lead to, or with a human-readable reason to retry. */
export async function listOfSeeds(
  { seeds, clusterId }: Pick<Search, "clusterId" | "seeds">,
  client: Pick<PeerQueries, "members">,
): Promise<MemberList | string> {
  const { answers, problems } = await fanOut(seeds, (url) => client.members([url], ANSWER_MS));
  const lists = [...answers.values()];
  if (lists.length === 0) return ["waiting for a member to answer", ...problems].join("; ");
  const ids = new Set(lists.map((each) => idText(each.clusterId)));
  if (ids.has(clusterId)) return lists.find((each) => idText(each.clusterId) === clusterId)!;
  return ids.size === 1 ? lists[0]! : `waiting, because ${seeds.join(", ")} are members of different clusters`;
}

/**
 * Checks the cluster version. Resolves with false while no member knows that version. Rejects with
 * {@link BootstrapError} if this release does not support that version.
 */
async function hasFittingVersion(
  answering: readonly Member[],
  members: readonly Member[],
  { config, client, log }: Search,
): Promise<boolean> {
  const { answers } = await fanOut(answering, ({ peerUrls }) => client.version(peerUrls, ANSWER_MS));
  const versions = [...answers.values()].flatMap(({ cluster }) => cluster ?? []);
  const version = versions.find((each) => parseVersion(each) !== null);
  if (version === undefined) return false;
  try {
    await checkVersions(config, answering, members, { peers: client, log });
    return true;
  } catch (error) {
    if (!(error instanceof BootstrapError)) throw error;
    const advice = `the cluster's version is ${version}, which this release, at ${VERSIONS.etcd}, cannot follow: run the members' release, or a later one`;
    throw new BootstrapError(error.message, { cause: error, advice });
  }
}
