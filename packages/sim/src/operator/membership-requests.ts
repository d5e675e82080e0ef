/**
 * The operator's membership change and leadership transfer requests. Each is written to the trace, and its response is
 * checked: an acknowledged change must be in the Raft log, and an invalid or unsafe request must be rejected.
 */
import { ERRORS } from "@quorate/api";
import {
  type Init,
  MemberAddRequest,
  MemberPromoteRequest,
  MemberRemoveRequest,
  MemberUpdateRequest,
  type MessageType,
  MoveLeaderRequest,
} from "@quorate/api/messages";
import type { MembershipChange } from "@quorate/membership";
import type { NodeId } from "@quorate/raft";
import type { CallResult, Calls } from "../clients/rpc-calls.ts";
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

const TIMEOUT_MS = 3000;
/**
 * A removal request that fails with one of these errors never takes effect. After any other error, the removal might
 * still take effect.
 */
const FINAL_REJECTIONS: readonly string[] = [ERRORS.UnhealthyCluster.message, ERRORS.NotEnoughStartedMembers.message];

export class MembershipRequests {
  /** The number of requests that await a response. */
  waitingCount = 0;
  readonly #cluster: OperatedCluster;
  readonly #history: MemberHistory;
  /** For each member, the number of removal requests that were not definitively rejected. */
  readonly #removals = new Map<NodeId, number>();

  constructor(cluster: OperatedCluster, history: MemberHistory) {
    this.#cluster = cluster;
    this.#history = history;
  }

  /** Returns the running members that are ready to serve clients. */
  reachable(): SimNode[] {
    return this.#cluster.runningMembers().filter((node) => node.machine.isReady);
  }

  /** True if the member's removal was requested, however long ago, and may still take effect. */
  mayBeRemoved(id: NodeId): boolean {
    return (this.#removals.get(id) ?? 0) > 0;
  }

  add(at: SimNode, name: string, isLearner: boolean): void {
    const peerURLs = [peerUrlOf(name)];
    const what = `add ${isLearner ? "learner" : "voter"} ${name}`;
    const isUnsafe = !isLearner && this.#leavesNoMajority(at, (voters) => (voters.length === 1 ? [] : [...voters, 0n]));
    this.#call(at, what, "Cluster/MemberAdd", MemberAddRequest, { peerURLs, isLearner }, ({ bytes }) => {
      if (bytes === null) return;
      if (isUnsafe)
        this.#fail("the strict reconfiguration check rejects a change that leaves no majority connected", what);
      this.#expect(what, (change) => change.kind === "add" && change.member.peerUrls[0] === peerURLs[0]);
    });
  }

  promote(at: SimNode, id: NodeId): void {
    const what = `promote ${this.#cluster.nameOf(id)}`;
    this.#call(at, what, "Cluster/MemberPromote", MemberPromoteRequest, { ID: id }, ({ bytes }) => {
      if (bytes !== null) this.#expect(what, (change) => change.kind === "promote" && change.id === id);
    });
  }

  remove(at: SimNode, id: NodeId): void {
    const what = `remove ${this.#cluster.nameOf(id)}`;
    // Check only the case where `at` is asked to remove itself. A member that is down may always be removed, and this
    // code cannot know whether `at` considers another member down.
    const isUnsafe = id === at.id && this.#leavesNoMajority(at, (voters) => voters.filter((each) => each !== id));
    this.#removals.set(id, (this.#removals.get(id) ?? 0) + 1);
    this.#call(at, what, "Cluster/MemberRemove", MemberRemoveRequest, { ID: id }, ({ bytes, error }) => {
      if (FINAL_REJECTIONS.includes(error?.message ?? "")) this.#removals.set(id, this.#removals.get(id)! - 1);
      if (bytes === null) return;
      if (isUnsafe)
        this.#fail("the strict reconfiguration check rejects a change that leaves no majority connected", what);
      this.#expect(what, (change) => change.kind === "remove" && change.id === id);
    });
  }

  update(at: SimNode, id: NodeId, peerURLs: readonly string[]): void {
    const what = `give ${this.#cluster.nameOf(id)} the URLs ${peerURLs.join(" ")}`;
    this.#call(at, what, "Cluster/MemberUpdate", MemberUpdateRequest, { ID: id, peerURLs }, ({ bytes }) => {
      if (bytes === null) return;
      if (peerURLs.some((url) => !url.startsWith("http://"))) this.#fail("a malformed URL is rejected", what);
      this.#expect(
        what,
        (change) => change.kind === "updatePeerUrls" && change.id === id && `${change.peerUrls}` === `${peerURLs}`,
      );
    });
  }

  moveLeader(at: SimNode, to: NodeId): void {
    const what = `transfer leadership to ${this.#cluster.nameOf(to)}`;
    this.#call(at, what, "Maintenance/MoveLeader", MoveLeaderRequest, { targetID: to }, ({ bytes }) => {
      if (bytes === null) return;
      this.#cluster.sim.count("leadersMoved");
      if (this.#history.lists.some((list) => votersOf(list).includes(to))) return;
      this.#fail("leadership is transferred only to a voter", what);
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
      (id) => id === at.id || id === witness?.id || this.#cluster.network.isConnected(at.id, id),
    );
    if (!known.includes(at.id) || voters.length === 0 || connected.length > voters.length / 2) return false;
    this.#cluster.sim.count("unsafeChangesAsked");
    return true;
  }

  #call<Request extends object>(
    at: SimNode,
    what: string,
    method: string,
    type: MessageType<Request>,
    request: Init<Request>,
    validate: (result: CallResult) => void,
  ): void {
    const { sim, calls } = this.#cluster;
    sim.trace.line("op", () => `asks ${at.name} to ${what}`);
    if (this.waitingCount++ > 0) sim.coverage.reach(`${method} beside another request of the operator`);
    calls.call(at, `/etcdserverpb.${method}`, type, request, TIMEOUT_MS, (result) => {
      this.waitingCount--;
      sim.trace.line(
        "op",
        () => `${what}: ${result.bytes !== null ? "done" : (result.error?.message ?? "no response")}`,
      );
      validate(result);
    });
    this.#cluster.trigger(at, `${method} is asked`);
  }

  #expect(what: string, isIt: (change: MembershipChange) => boolean): void {
    if (this.#history.lists.some(({ change }) => change !== null && isIt(change))) return;
    this.#fail("an acknowledged change of members has taken effect", what);
  }

  #fail(rule: string, what: string): never {
    throw this.#cluster.sim.verdict.violate("membership", rule, `the request to ${what} has succeeded`);
  }
}
