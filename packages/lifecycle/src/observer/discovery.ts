/**
 * Makes one attempt to find the cluster of an observer (a read replica) that has no WAL yet, and decides how the
 * observer attaches to that cluster:
 *
 *   seed URLs ─▶ the member list ─┬─ a learner was added for this observer ──────────────▶ run as that learner
 *                                 ├─ a member supports observers ────────────────────────▶ run as an observer, with a random ID
 *                                 ├─ some members do not respond ────────────────────────▶ wait
 *                                 └─ all members are etcd, or releases without observers ─▶ join as a new learner (learner.ts)
 *
 * Invariant: only the last case changes the membership, so that case needs a response from every member.
 */

import { type Bootstrap, BootstrapError, fanOut } from "@quorate/member";
import { idText, type Member, parseVersion, VERSIONS } from "@quorate/membership";
import { assert } from "@quorate/platform";
import type { DiscoveryDeps, MemberList } from "../bootstrap/discovery-deps.ts";
import { checkVersions } from "../bootstrap/join-existing-cluster.ts";
import { isOwnLearner, type ObserverAddress } from "./learner.ts";

type Unreachable = { readonly kind: "unreachable"; readonly message: string };

/**
 * The requests that an observer sends to members while it searches for its cluster. Each call uses the first of `urls`
 * that responds, and never rejects.
 */
export interface ObserverQueries {
  members(
    urls: readonly string[],
    limitMs: number,
  ): Promise<({ readonly kind: "answered" } & MemberList) | Unreachable>;
  /** Fetches a member's server and cluster versions. `cluster` is null while the cluster has no version. */
  version(
    urls: readonly string[],
    limitMs: number,
  ): Promise<{ readonly kind: "answered"; readonly cluster: string | null } | Unreachable>;
  feedsObservers(
    urls: readonly string[],
    limitMs: number,
  ): Promise<{ readonly kind: "feeds" | "does not feed" } | Unreachable>;
}

export interface Search {
  readonly config: ObserverAddress & { readonly electionTicks: number; readonly heartbeatMs: number };
  /**
   * True if the observer (read replica) may join the cluster as a Raft learner. False in a cluster with the built-in
   * CA, where an observer's certificate does not allow Raft messages.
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
  readonly deps: DiscoveryDeps;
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
  const list = await listOf(search);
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

async function listOf({ seeds, clusterId, client }: Search): Promise<MemberList | string> {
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
  { config, client, deps }: Search,
): Promise<boolean> {
  const { answers } = await fanOut(answering, ({ peerUrls }) => client.version(peerUrls, ANSWER_MS));
  const versions = [...answers.values()].flatMap(({ cluster }) => cluster ?? []);
  const version = versions.find((each) => parseVersion(each) !== null);
  if (version === undefined) return false;
  try {
    await checkVersions(
      config,
      answering.map((each) => [each, each.id]),
      members,
      deps,
    );
    return true;
  } catch (error) {
    if (!(error instanceof BootstrapError)) throw error;
    const advice = `the cluster's version is ${version}, which this release, at ${VERSIONS.etcd}, cannot follow: run the members' release, or a later one`;
    throw new BootstrapError(error.message, { cause: error, advice });
  }
}
