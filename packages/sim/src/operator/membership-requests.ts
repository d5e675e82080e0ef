/**
 * The operator's membership change and leadership transfer requests. Each is written to the trace, and its response is
 * checked: an acknowledged change must be in the Raft log, and an invalid or unsafe request must be rejected.
 */

import { ERRORS } from "@quorate/api";
import type { MembershipChange } from "@quorate/membership";
import type { NodeId } from "@quorate/raft";
import { Checker } from "../actor.ts";
import { type Calls, type Reply, type RequestOf, rpcOf } from "../clients/rpc-calls.ts";
import type { ClusterView } from "../cluster/hooks.ts";
import type { SimNetwork } from "../cluster/network.ts";
import { peerUrlOf, type SimNode } from "../cluster/node.ts";
import { type MemberHistory, raftVotersOf, votersOf } from "../oracles/member-history.ts";

/** The operator's view of a cluster. */
export interface OperatedCluster extends ClusterView {
  readonly calls: Calls;
  readonly network: SimNetwork;
  runningMembers(): SimNode[];
  leader(): SimNode | null;
}

const STRICT_CHECK = "the strict reconfiguration check rejects a change that leaves no majority connected";
const TIMEOUT_MS = 3000;
/**
 * A removal request that fails with one of these errors never takes effect. After any other error, the removal might
 * still take effect.
 */
const FINAL_REJECTIONS: readonly string[] = [ERRORS.UnhealthyCluster.message, ERRORS.NotEnoughStartedMembers.message];

export class MembershipRequests extends Checker<OperatedCluster> {
  protected readonly oracle = "membership";
  /** The number of requests that await a response. */
  waitingCount = 0;
  readonly #history: MemberHistory;
  /** For each member, the number of removal requests that were not definitively rejected. */
  readonly #removals = new Map<NodeId, number>();

  constructor(cluster: OperatedCluster, history: MemberHistory) {
    super(cluster);
    this.#history = history;
  }

  /** Returns the running members that are ready to serve clients. */
  reachable(): SimNode[] {
    return this.cluster.runningMembers().filter((node) => node.machine.isReady);
  }

  /** True if the member's removal was requested, however long ago, and may still take effect. */
  mayBeRemoved(id: NodeId): boolean {
    return (this.#removals.get(id) ?? 0) > 0;
  }

  add(at: SimNode, name: string, isLearner: boolean): void {
    const peerURLs = [peerUrlOf(name)];
    const what = `add ${isLearner ? "learner" : "voter"} ${name}`;
    const isUnsafe = !isLearner && this.#leavesNoMajority(at, (voters) => (voters.length === 1 ? [] : [...voters, 0n]));
    this.#request(at, what, "MemberAdd", { peerURLs, isLearner }, ({ response }) => {
      if (response === null) return;
      if (isUnsafe) this.#wronglyAccepted(STRICT_CHECK, what);
      this.#expect(what, (change) => change.kind === "add" && change.member.peerUrls[0] === peerURLs[0]);
    });
  }

  promote(at: SimNode, id: NodeId): void {
    const what = `promote ${this.cluster.nameOf(id)}`;
    this.#request(at, what, "MemberPromote", { ID: id }, ({ response }) => {
      if (response !== null) this.#expect(what, (change) => change.kind === "promote" && change.id === id);
    });
  }

  remove(at: SimNode, id: NodeId): void {
    const what = `remove ${this.cluster.nameOf(id)}`;
    // Check only the case where `at` is asked to remove itself. A member that is down may always be removed, and this
    // code cannot know whether `at` considers another member down.
    const isUnsafe = id === at.id && this.#leavesNoMajority(at, (voters) => voters.filter((each) => each !== id));
    this.#removals.set(id, (this.#removals.get(id) ?? 0) + 1);
    this.#request(at, what, "MemberRemove", { ID: id }, ({ response, error }) => {
      if (FINAL_REJECTIONS.includes(error?.message ?? "")) this.#removals.set(id, this.#removals.get(id)! - 1);
      if (response === null) return;
      if (isUnsafe) this.#wronglyAccepted(STRICT_CHECK, what);
      this.#expect(what, (change) => change.kind === "remove" && change.id === id);
    });
  }

  update(at: SimNode, id: NodeId, peerURLs: readonly string[]): void {
    const what = `give ${this.cluster.nameOf(id)} the URLs ${peerURLs.join(" ")}`;
    this.#request(at, what, "MemberUpdate", { ID: id, peerURLs }, ({ response }) => {
      if (response === null) return;
      if (peerURLs.some((url) => !url.startsWith("http://")))
        this.#wronglyAccepted("a malformed URL is rejected", what);
      this.#expect(
        what,
        (change) => change.kind === "updatePeerUrls" && change.id === id && `${change.peerUrls}` === `${peerURLs}`,
      );
    });
  }

  moveLeader(at: SimNode, to: NodeId): void {
    const what = `transfer leadership to ${this.cluster.nameOf(to)}`;
    this.#request(at, what, "MoveLeader", { targetID: to }, ({ response }) => {
      if (response === null) return;
      this.sim.count("leadersMoved");
      if (this.#history.lists.some((list) => votersOf(list).includes(to))) return;
      this.#wronglyAccepted("leadership is transferred only to a voter", what);
    });
  }

  /**
   * True if the strict reconfiguration check on member `at` must reject the change, because `at` is a voter that cannot
   * reach a majority of the resulting voters. `after` takes the voters that `at` knows and returns the voters after the
   * change, or an empty list if the change is exempt from the check.
   */
  #leavesNoMajority(at: SimNode, after: (voters: NodeId[]) => NodeId[]): boolean {
    if (!at.machine.settings.strictReconfigCheck || at.process.isSuspended || at.member.isLearner) return false;
    const { witness } = at.member.state.membership;
    const known = raftVotersOf({ members: at.member.state.membership.members(), witness });
    const voters = after(known);
    // The witness counts as connected, because a member notices an outage of the storage only at its next operation.
    const connected = voters.filter(
      (id) => id === at.id || id === witness?.id || this.cluster.network.isConnected(at.id, id),
    );
    if (!known.includes(at.id) || voters.length === 0 || connected.length > voters.length / 2) return false;
    this.sim.count("unsafeChangesAsked");
    return true;
  }

  #request<Method extends string>(
    at: SimNode,
    what: string,
    method: Method,
    request: RequestOf<Method>,
    validate: (reply: Reply<Method>) => void,
  ): void {
    const name = rpcOf(method).path.split(".")[1];
    if (this.waitingCount++ > 0) this.sim.coverage.reach(`${name} beside another request of the operator`);
    const ask = this.cluster.calls.askerOf("op", TIMEOUT_MS);
    ask(at, what, method, request, (reply) => {
      this.waitingCount--;
      validate(reply);
    });
    this.cluster.trigger(at, `${name} is asked`);
  }

  #expect(what: string, isIt: (change: MembershipChange) => boolean): void {
    if (this.#history.lists.some(({ change }) => change !== null && isIt(change))) return;
    this.#wronglyAccepted("an acknowledged change of members has taken effect", what);
  }

  #wronglyAccepted(rule: string, what: string): never {
    this.fail(rule, `the request to ${what} has succeeded`);
  }
}
