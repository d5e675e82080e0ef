/**
 * Attaches an observer to a cluster of etcd servers. An observer normally runs outside the member list, but etcd
 * replicates only to members. So here the observer enters the member list as a learner, which serves the whole API and
 * never requests promotion.
 *
 * - If an unused learner entry has already been added for the observer's peer URL, the observer uses that entry.
 * - If there is no entry, the observer adds one through the members' client API.
 * - If the observer has run under an entry before and has since lost its data, it removes that entry and adds a new
 *   one. Under the old ID, the leader would treat the empty WAL as lost Raft entries.
 *
 * Invariant: an observer never removes any member except its own former learner.
 */

import { type Bootstrap, BootstrapError } from "@quorate/member";
import { idText, type Member } from "@quorate/membership";
import { assert, type Log, throwIfBroken } from "@quorate/platform";
import type { MemberList } from "../bootstrap/discovery-deps.ts";
import { learnerAdvice } from "../bootstrap/operator-advice.ts";

/**
 * The membership calls of the client API. They reject with the member's error, or with the reason why no member was
 * reachable.
 */
export interface MembersApi {
  addLearner(peerUrls: readonly string[]): Promise<{ readonly id: bigint; readonly members: readonly Member[] }>;
  remove(id: bigint): Promise<void>;
}

export interface ObserverAddress {
  readonly name: string;
  readonly advertisePeerUrls: readonly string[];
}

export interface LearnerConfig extends ObserverAddress {
  readonly initialClusterToken: string;
  readonly maxLearners: number;
  /** Returns true if the peer URL has a loopback address, which other machines cannot reach. */
  readonly isLoopback: (peerUrl: string) => boolean;
}

const WHY = "no member serves observers, so this one has to be a learner";
const PEER_FLAGS = "give it --listen-peer-urls and --initial-advertise-peer-urls";

/**
 * Resolves with the learner's identity, or with a human-readable reason to retry. Rejects with {@link BootstrapError},
 * in which case nothing has changed.
 */
export async function joinAsLearner(
  config: LearnerConfig,
  { clusterId, members }: MemberList,
  api: MembersApi,
  log: Log,
): Promise<Bootstrap | string> {
  const { name, advertisePeerUrls: peerUrls, maxLearners, initialClusterToken: token } = config;
  const own = members.find((each) => isOwnLearner(config, each));
  const others = members.filter((each) => each !== own);
  const learnerCount = others.filter(({ isLearner }) => isLearner).length;
  if (learnerCount >= maxLearners) {
    return (
      `${WHY}, but the cluster has ${learnerCount} and --max-learners is ${maxLearners}: it goes on when one is removed or promoted. ` +
      "Or raise --max-learners on all members, and here"
    );
  }
  if (own?.name === "") return { kind: "join", memberId: own.id, clusterId, members, token };
  checkAddress(config, others);
  assert(own === undefined || (own.isLearner && own.name === name), "an observer removes only its own former learner");
  let former = own;
  try {
    if (former !== undefined) await api.remove(former.id);
    former = undefined;
    const added = await api.addLearner(peerUrls);
    log.info("no member serves observers, so this one has added itself as a learner", {
      "member-id": idText(added.id),
    });
    return { kind: "join", memberId: added.id, clusterId, members: added.members, token };
  } catch (error) {
    throwIfBroken(error);
    const { message } = error as Error;
    // etcd rejects membership changes for five seconds after members have connected.
    if (message.includes("unhealthy cluster")) return `${WHY}; waiting for the members to be connected for long enough`;
    return `${WHY}, and cannot add itself (${message}): ${learnerAdvice({ name, peerUrls }, others, former)}`;
  }
}

/**
 * Returns true if the given member list entry belongs to `own`, an observer that runs as a learner. The entry must be a
 * learner with one of the observer's peer URLs. Its name is empty if it was added for the observer and never used, and
 * is the observer's name if the observer ran under it before losing its data.
 */
export function isOwnLearner(own: ObserverAddress, { isLearner, name, peerUrls }: Member): boolean {
  return isLearner && ["", own.name].includes(name) && peerUrls.some((url) => own.advertisePeerUrls.includes(url));
}

/**
 * Throws {@link BootstrapError} if the leader would be unable to reach this observer once it has joined as a learner.
 * That is the case if an existing member already has one of the observer's peer URLs, or if the observer advertises
 * only loopback addresses and no existing member does.
 */
function checkAddress({ advertisePeerUrls: peerUrls, isLoopback }: LearnerConfig, others: readonly Member[]): void {
  const holder = others.find((each) => each.peerUrls.some((url) => peerUrls.includes(url)));
  if (holder !== undefined) {
    throw new BootstrapError(
      `${WHY}, but the member ${holder.name || idText(holder.id)} has ${peerUrls.join()}: ${PEER_FLAGS} of its own`,
    );
  }
  const isLocal = (urls: readonly string[]): boolean => urls.every(isLoopback);
  if (isLocal(peerUrls) && !others.some((each) => isLocal(each.peerUrls))) {
    throw new BootstrapError(
      `${WHY}, which the members cannot reach at ${peerUrls.join()}: ${PEER_FLAGS} with this machine's address`,
    );
  }
}
