/**
 * Simulates an operator who changes the cluster while it runs: adds voters and learners, promotes learners and removes
 * members, each by a call to any member. The member that has applied most decides who belongs to the cluster: new members
 * get a machine, and removed ones lose theirs after a while. Before that, a removed member may start again, and must find
 * out that it was removed.
 */
import { MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest } from "@quorate/api/messages";
import type { Membership } from "@quorate/membership";
import type { NodeId } from "@quorate/raft";
import type { Actor, Awaited } from "../actor.ts";
import type { CallResult } from "../clients/calls.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import type { Dice } from "../world/chance.ts";

const PATIENCE_MS = 3000;
const MEMBERS_MAX = 7;

export class MemberChanges implements Actor {
  readonly #cluster: Cluster;
  #nextName: number;
  #isWaiting = false;
  /**
   * Members whose removal was asked for and is not applied yet. They count as removed already, so that two voters never
   * become one: if the removed voter stops before the other knows of the commit, that one waits for its vote for ever.
   */
  readonly #unresolved: Set<NodeId> = new Set();

  constructor(cluster: Cluster) {
    const { world } = cluster;
    const { chance, scenario } = world;
    this.#cluster = cluster;
    this.#nextName = cluster.nodes.length + 1;
    const timeouts = chance.trait("members change every", scenario.theme === "members" ? [0.5, 2] : [0, 0, 0, 10]);
    if (timeouts === 0) return;
    world.every("members", timeouts * scenario.electionMs, (dice) => {
      this.#follow();
      if (world.phase === "faults" && !this.#isWaiting) this.#change(dice);
    });
  }

  /** Waits until every member has a machine, every machine a member, and no change is under way. */
  awaitedToServe(): Awaited | null {
    this.#follow();
    const membership = this.#believed();
    const live = this.#cluster.live();
    const isFollowed =
      live.length === membership?.members().length && live.every((node) => membership.member(node.id) !== undefined);
    if (isFollowed && !this.#isWaiting) return null;
    return {
      oracle: "liveness",
      rule: "machines follow the membership once all is well",
      detail: this.#cluster.describe(),
    };
  }

  awaitedToRest(): Awaited | null {
    return this.awaitedToServe();
  }

  /** The membership as the member that has applied most knows it. */
  #believed(): Membership | null {
    let best: SimNode | null = null;
    for (const node of this.#cluster.nodes) {
      if (node.state !== "up") continue;
      if (best === null || node.machine.member.consensus.appliedIndex > best.machine.member.consensus.appliedIndex)
        best = node;
    }
    return best?.machine.member.state.membership ?? null;
  }

  #follow(): void {
    const membership = this.#believed();
    if (membership === null) return;
    const { world, nodes } = this.#cluster;
    const { trace } = world;
    for (const { id, peerUrls } of membership.members()) {
      if (nodes.some((node) => node.id === id)) continue;
      const name = new URL(peerUrls[0]!).hostname;
      trace.line(name, () => "JOINS");
      world.count("joined");
      const { clusterId } = membership;
      this.#cluster
        .addNode(name, { kind: "join", memberId: id, clusterId, members: membership.members(), token: "etcd-cluster" })
        .start();
    }
    for (const node of nodes) {
      if (node.state === "retired" || !membership.isRemoved(node.id)) continue;
      if (world.phase === "faults" && !world.chance.dice("scrapping").oneIn(4)) continue;
      trace.line(node.name, () => "IS SCRAPPED");
      world.count("retired");
      node.retire();
    }
  }

  #change(random: Dice): void {
    const { trace } = this.#cluster.world;
    const served = this.#cluster.served();
    const membership = this.#believed();
    if (served.length === 0 || membership === null) return;
    const at = served[random.below(served.length)]!;
    const members = membership.members();
    const learners = members.filter((each) => each.isLearner);
    for (const id of this.#unresolved) if (membership.isRemoved(id)) this.#unresolved.delete(id);
    const done = (what: string) => (result: CallResult) => {
      this.#isWaiting = false;
      trace.line("op", () => `${what}: ${result.bytes !== null ? "done" : (result.error?.message ?? "no answer")}`);
    };
    const dice = random.below(10);
    if (dice < 5 && members.length < MEMBERS_MAX) {
      const isLearner = random.below(2) === 0;
      const name = `m${this.#nextName++}`;
      const request = { peerURLs: [peerUrlOf(name)], isLearner };
      const what = `add ${isLearner ? "learner" : "voter"} ${name} through ${at.name}`;
      this.#begin(what);
      this.#cluster.calls.call(
        at,
        "/etcdserverpb.Cluster/MemberAdd",
        MemberAddRequest,
        request,
        PATIENCE_MS,
        done(what),
      );
    } else if (dice < 8 && learners.length > 0) {
      const { id, name } = learners[random.below(learners.length)]!;
      const what = `promote ${name} through ${at.name}`;
      this.#begin(what);
      const path = "/etcdserverpb.Cluster/MemberPromote";
      this.#cluster.calls.call(at, path, MemberPromoteRequest, { ID: id }, PATIENCE_MS, done(what));
    } else if (members.length - learners.length - this.#unresolved.size > 2) {
      const { id, name } = members[random.below(members.length)]!;
      this.#unresolved.add(id);
      const what = `remove ${name} through ${at.name}`;
      this.#begin(what);
      this.#cluster.calls.call(
        at,
        "/etcdserverpb.Cluster/MemberRemove",
        MemberRemoveRequest,
        { ID: id },
        PATIENCE_MS,
        done(what),
      );
    }
  }

  #begin(what: string): void {
    this.#cluster.world.count("memberChanges");
    this.#isWaiting = true;
    this.#cluster.world.trace.line("op", () => what);
  }
}
