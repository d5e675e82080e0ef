/**
 * A simulated operator that changes the membership under load, through any member and without waiting for responses. It
 * adds voters and learners, promotes learners (sometimes too early), and removes members until only one is left. It
 * also changes peer URLs, sends requests for nonexistent members, replaces members, and transfers leadership to any
 * member. Some requests are concurrent, and some wait for the next leader election.
 */

import type { NodeId } from "@quorate/raft";
import { type Actor, ClusterActor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { FaultProfile } from "../engine/run-config.ts";

/**
 * The possible mean intervals between the operator's membership requests, in election timeouts, for each fault profile
 * (mix of faults). 0 means never.
 */
const CHANGES_EVERY: Partial<Record<FaultProfile, number[]>> = {
  members: [0.3, 0.5, 1, 8],
  everything: [0, 0.5, 2, 8],
};
const MOVES_EVERY: Partial<Record<FaultProfile, number[]>> = {
  members: [0, 1, 4],
  elections: [0, 1, 4],
  everything: [0, 4],
};
const MEMBERS_MAX = 6;
const NOBODY = 0xdeadn;

export class MemberChanges extends ClusterActor<Cluster> implements Actor {
  /** The target cluster size, around which the member count varies. */
  readonly #size: number;
  /** The PRNGs of the changes that are deferred until the next leader is elected. */
  #waiting: Prng[] = [];

  constructor(cluster: Cluster) {
    super(cluster);
    const { sim } = cluster;
    const { prngs, config } = sim;
    this.#size = prngs.parameter("members wanted", config.profile === "members" ? [1, 2, 2, 3, 3, 4] : [3, 3, 4]);
    const every = (actor: string, timeouts: number, act: (rng: Prng) => void): void => {
      if (timeouts === 0) return;
      sim.every(actor, timeouts * config.electionMs, (rng) => sim.phase === "faults" && act(rng));
    };
    const changesEvery = prngs.parameter("members change every", CHANGES_EVERY[config.profile] ?? [0, 0, 0, 0, 0, 10]);
    every("members", changesEvery, (rng) => this.#step(rng));
    const trialsEvery = prngs.parameter("learners are tried every", config.profile === "recovery" ? [0] : [0, 0, 0, 3]);
    every("learners", trialsEvery, (rng) => this.#tryLearner(rng));
    const movesEvery = prngs.parameter("leaders move every", MOVES_EVERY[config.profile] ?? [0, 0, 0, 8]);
    every("moves", movesEvery, (rng) => this.#moveLeader(rng));
  }

  heal(): void {
    const { sim, operator } = this.cluster;
    this.#waiting = [];
    if (sim.prngs.parameter("learners vote in the end", [true, true, false])) operator.promoteLearners();
  }

  trigger(node: SimNode, name: string): void {
    if (name !== "elected") return;
    for (const rng of this.#waiting.splice(0)) {
      this.sim.time.after(0, () => {
        if (this.sim.phase === "faults" && node.state === "up" && node.machine.isReady) this.#change(node, rng);
      });
    }
  }

  #step(rng: Prng): void {
    const { operator } = this.cluster;
    const leader = this.cluster.leader();
    for (let count = rng.pick([1, 1, 1, 2, 3]); count > 0; count--) {
      const any = rng.pickIfAny(operator.requests.reachable());
      const at = leader?.machine.isReady === true && rng.oneIn(3) ? leader : any;
      if (at !== null) this.#change(at, rng);
    }
    if (rng.oneIn(3)) this.#waiting = [rng];
  }

  #change(at: SimNode, rng: Prng): void {
    const { operator } = this.cluster;
    const { requests, history } = operator;
    const { members, removed } = history.latest;
    if (!operator.allowsChanges) return;
    const learner = members.find((each) => each.isLearner);
    const anybody = (): NodeId => (rng.oneIn(8) ? rng.pick([NOBODY, ...removed]) : rng.pick(members).id);
    const roll = rng.below(20);
    if (roll < 3) this.#updateUrls(at, learner !== undefined && rng.oneIn(2) ? learner.id : anybody(), rng);
    else if (roll < 5) requests.promote(at, rng.oneIn(2) ? NOBODY : anybody());
    else if (roll < 6 && members.length < MEMBERS_MAX && rng.oneIn(3)) operator.exchange(rng.pick(members).id);
    else if (roll < 13 && learner !== undefined) requests.promote(at, learner.id);
    else if (members.length > this.#size - rng.below(2)) requests.remove(at, rng.oneIn(3) ? at.id : anybody());
    else requests.add(at, operator.newName(), !rng.oneIn(3));
  }

  /**
   * Adds a learner if there is none. Then sends membership requests that should either be rejected or change little.
   * None of these requests can cost the cluster its quorum.
   */
  #tryLearner(rng: Prng): void {
    const { operator, sim } = this.cluster;
    const { requests, history } = operator;
    const learnerId = (): NodeId | undefined => history.latest.members.find((each) => each.isLearner)?.id;
    const ask = (request: (at: SimNode) => void): void => {
      const at = rng.pickIfAny(requests.reachable());
      if (at !== null && operator.allowsChanges && sim.phase === "faults") request(at);
    };
    const addLearner = (at: SimNode): void => requests.add(at, operator.newName(), true);
    if (history.latest.members.length > sim.config.memberCount + 1) return;
    if (learnerId() === undefined) ask(addLearner);
    const next = [
      addLearner,
      (at: SimNode) => this.#updateUrls(at, learnerId() ?? NOBODY, rng),
      (at: SimNode) => this.#updateUrls(at, learnerId() ?? NOBODY, rng),
      (at: SimNode) => requests.promote(at, NOBODY),
      (at: SimNode) => requests.promote(at, learnerId() ?? NOBODY),
    ];
    for (const request of next) sim.time.after(rng.between(0, sim.config.electionMs), () => ask(request));
  }

  /**
   * Updates a member's peer URLs. The first URL stays the machine's address. The second is new, another member's, or
   * malformed.
   */
  #updateUrls(at: SimNode, id: NodeId, rng: Prng): void {
    const { operator, nodes } = this.cluster;
    const name = nodes.find((node) => node.id === id)?.name ?? "nobody";
    const spare = `http://${name}:${3000 + rng.below(1000)}`;
    const taken = rng.pick(operator.history.latest.members).peerUrls[1] ?? spare;
    const second = rng.pick([spare, spare, taken, `ftp://${name}:21`]);
    operator.requests.update(at, id, [peerUrlOf(name), second]);
  }

  #moveLeader(rng: Prng): void {
    const { requests, history } = this.cluster.operator;
    const reachable = requests.reachable();
    const leaders = reachable.filter(({ member }) => member.consensus.isLeader);
    const at = rng.pickIfAny(rng.oneIn(10) ? reachable : leaders);
    if (at === null) return;
    const slowest = [...at.member.consensus.progress].sort((a, b) => a.match - b.match)[0];
    requests.moveLeader(at, slowest !== undefined && rng.oneIn(2) ? slowest.id : rng.pick(history.latest.members).id);
  }
}
