/**
 * An operator who changes the cluster while it runs, without waiting for answers and through any member. It adds voters and learners,
 * promotes them (also too early), removes members down to one, changes URLs, names members that there are not, replaces members, and
 * moves the leadership to anybody. Some requests are made together, and some wait for the next leader.
 */
import type { NodeId } from "@quorate/raft";
import type { Actor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import type { Dice } from "../engine/prng.ts";
import type { Theme } from "../engine/run-config.ts";

/** By theme, the choices for the mean time between two requests, in election timeouts; 0: never. */
const CHANGES_EVERY: Partial<Record<Theme, number[]>> = { members: [0.3, 0.5, 1, 8], everything: [0, 0.5, 2, 8] };
const MOVES_EVERY: Partial<Record<Theme, number[]>> = { members: [0, 1, 4], elections: [0, 1, 4], everything: [0, 4] };
const MEMBERS_MAX = 6;
const NOBODY = 0xdeadn;

export class MemberChanges implements Actor {
  readonly #cluster: Cluster;
  /** The number of members around which the cluster stays. */
  readonly #size: number;
  /** The steps that wait for the next leader. */
  #waiting: Dice[] = [];

  constructor(cluster: Cluster) {
    const { world } = cluster;
    const { chance, scenario } = world;
    this.#cluster = cluster;
    this.#size = chance.trait("members wanted", scenario.theme === "members" ? [1, 2, 2, 3, 3, 4] : [3, 3, 4]);
    cluster.listen(this);
    const every = (actor: string, timeouts: number, act: (dice: Dice) => void): void => {
      if (timeouts === 0) return;
      world.every(actor, timeouts * scenario.electionMs, (dice) => world.phase === "faults" && act(dice));
    };
    const changesEvery = chance.trait("members change every", CHANGES_EVERY[scenario.theme] ?? [0, 0, 0, 0, 0, 10]);
    every("members", changesEvery, (dice) => this.#step(dice));
    const trialsEvery = chance.trait("learners are tried every", scenario.theme === "recovery" ? [0] : [0, 0, 0, 3]);
    every("learners", trialsEvery, (dice) => this.#tryLearner(dice));
    const movesEvery = chance.trait("leaders move every", MOVES_EVERY[scenario.theme] ?? [0, 0, 0, 8]);
    every("moves", movesEvery, (dice) => this.#moveLeader(dice));
  }

  heal(): void {
    const { world, operator } = this.#cluster;
    this.#waiting = [];
    if (world.chance.trait("learners vote in the end", [true, true, false])) operator.promoteLearners();
  }

  moment(node: SimNode, name: string): void {
    if (name !== "elected") return;
    const { world } = this.#cluster;
    for (const dice of this.#waiting.splice(0)) {
      world.time.after(0, () => {
        if (world.phase === "faults" && node.state === "up" && node.machine.isReady) this.#change(node, dice);
      });
    }
  }

  #step(dice: Dice): void {
    const { operator } = this.#cluster;
    const leader = this.#cluster.leader();
    for (let count = dice.pick([1, 1, 1, 2, 3]); count > 0; count--) {
      const any = dice.pickIfAny(operator.requests.reachable());
      const at = leader?.machine.isReady === true && dice.oneIn(3) ? leader : any;
      if (at !== null) this.#change(at, dice);
    }
    if (dice.oneIn(3)) this.#waiting = [dice];
  }

  #change(at: SimNode, dice: Dice): void {
    const { operator } = this.#cluster;
    const { requests, history } = operator;
    const { members, removed } = history.latest;
    if (!operator.isFree) return;
    const learner = members.find((each) => each.isLearner);
    const anybody = (): NodeId => (dice.oneIn(8) ? dice.pick([NOBODY, ...removed]) : dice.pick(members).id);
    const lot = dice.below(20);
    if (lot < 3) this.#updateUrls(at, learner !== undefined && dice.oneIn(2) ? learner.id : anybody(), dice);
    else if (lot < 5) requests.promote(at, dice.oneIn(2) ? NOBODY : anybody());
    else if (lot < 6 && members.length < MEMBERS_MAX && dice.oneIn(3)) operator.exchange(dice.pick(members).id);
    else if (lot < 13 && learner !== undefined) requests.promote(at, learner.id);
    else if (members.length > this.#size - dice.below(2)) requests.remove(at, dice.oneIn(3) ? at.id : anybody());
    else requests.add(at, operator.newName(), !dice.oneIn(3));
  }

  /** Adds a learner if there is none, and asks for what should be refused or change little. That costs no cluster its majority. */
  #tryLearner(dice: Dice): void {
    const { operator, world } = this.#cluster;
    const { requests, history } = operator;
    const learnerId = (): NodeId | undefined => history.latest.members.find((each) => each.isLearner)?.id;
    const ask = (request: (at: SimNode) => void): void => {
      const at = dice.pickIfAny(requests.reachable());
      if (at !== null && operator.isFree && world.phase === "faults") request(at);
    };
    const addLearner = (at: SimNode): void => requests.add(at, operator.newName(), true);
    if (history.latest.members.length > world.scenario.memberCount + 1) return;
    if (learnerId() === undefined) ask(addLearner);
    const next = [
      addLearner,
      (at: SimNode) => this.#updateUrls(at, learnerId() ?? NOBODY, dice),
      (at: SimNode) => this.#updateUrls(at, learnerId() ?? NOBODY, dice),
      (at: SimNode) => requests.promote(at, NOBODY),
      (at: SimNode) => requests.promote(at, learnerId() ?? NOBODY),
    ];
    for (const request of next) world.time.after(dice.between(0, world.scenario.electionMs), () => ask(request));
  }

  /** A machine stays at the first of its URLs. The second is new, another member's, or malformed. */
  #updateUrls(at: SimNode, id: NodeId, dice: Dice): void {
    const { operator, nodes } = this.#cluster;
    const name = nodes.find((node) => node.id === id)?.name ?? "nobody";
    const spare = `http://${name}:${3000 + dice.below(1000)}`;
    const taken = dice.pick(operator.history.latest.members).peerUrls[1] ?? spare;
    const second = dice.pick([spare, spare, taken, `ftp://${name}:21`]);
    operator.requests.update(at, id, [peerUrlOf(name), second]);
  }

  #moveLeader(dice: Dice): void {
    const { requests, history } = this.#cluster.operator;
    const reachable = requests.reachable();
    const leaders = reachable.filter(({ member }) => member.consensus.isLeader);
    const at = dice.pickIfAny(dice.oneIn(10) ? reachable : leaders);
    if (at === null) return;
    const slowest = [...at.member.consensus.progress].sort((a, b) => a.match - b.match)[0];
    requests.moveLeader(at, slowest !== undefined && dice.oneIn(2) ? slowest.id : dice.pick(history.latest.members).id);
  }
}
