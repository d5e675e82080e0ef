/**
 * With --keep-quorum, a pod that receives SIGTERM keeps serving for as long as its cluster needs the pod for a quorum.
 *
 * The StatefulSet controller does not protect the quorum. With `podManagementPolicy: Parallel` the controller replaces
 * pods from the highest ordinal down, and waits only for pods with higher ordinals (Kubernetes' issue 96218). But
 * the controller does wait for a terminating pod, so a member that delays its shutdown pauses the rollout.
 *
 * Each member reports its state to the other voters, normally "serving". On SIGTERM:
 *
 * 1. The member reports "waiting", and checks repeatedly whether the other voters form a quorum without it.
 * 2. Once they do, the member reports "stopping". From then on, other members do not count it in their own checks.
 * 3. The member checks once more. If the other voters still form a quorum, it stops. Otherwise it returns to step 1.
 *
 * Invariant: a member reports "stopping" before its last check. So if members A and B check at the same time, at least
 * one of them sees that the other is stopping.
 *
 * A pod without --keep-quorum stops immediately on SIGTERM. If restarting such a pod would cost the quorum, a pod that
 * has the flag and a higher ordinal fails its own readiness probe. That pauses the rollout before it reaches the
 * unprotected pod.
 */

import { fanOut, type Member, type Platform } from "@quorate/member";
import { type Member as ClusterMember, idText } from "@quorate/membership";
import { assert, sleep } from "@quorate/platform";
import { type Pod, podOf, type StatefulSetView } from "./pod.ts";
import { isQuorumWithout, isWaitingUseless, stays, type VoterState } from "./stop-decision.ts";

export interface QuorumGuardDeps {
  readonly member: Member;
  readonly client: {
    /** Asks another voter whether it is serving or about to stop ({@link QuorumGuard.report}). Never rejects. */
    stopState(voter: ClusterMember, limitMs: number): Promise<VoterState>;
  };
  readonly set: StatefulSetView;
  readonly pod: Pod;
  readonly electionTimeoutMs: number;
  readonly platform: Pick<Platform, "clock" | "timers" | "random" | "log">;
}

/** The timeout for another voter's response, in election timeouts. */
const ANSWER_ELECTIONS = 2;
/**
 * How long a member waits after SIGTERM for a successful linearizable read, in election timeouts, while too few voters
 * for a quorum are connected. If no read succeeds in that time, the cluster has already lost its quorum, so stopping
 * this member does no further harm. An election takes up to two election timeouts.
 */
const NO_QUORUM_ELECTIONS = 5;
/**
 * How long a member waits after SIGTERM for a successful linearizable read while a quorum of voters is connected, in
 * election timeouts. This is longer than NO_QUORUM_ELECTIONS, because those voters may just be slow to elect a leader
 * or to catch up.
 */
const NO_LEADER_ELECTIONS = 60;
const LOG_EVERY_MS = 60_000;

export class QuorumGuard {
  readonly #deps: QuorumGuardDeps;
  #state: "serving" | "waiting" | "stopping" = "serving";
  #signalledMs = 0;
  /** True if a linearizable read has succeeded since SIGTERM. */
  #hadQuorum = false;
  #loggedMs: number | null = null;

  constructor(parts: QuorumGuardDeps) {
    this.#deps = parts;
  }

  /**
   * Resolves with true if the member may stop without costing the cluster its quorum; the caller must then stop the
   * member. Otherwise resolves with false after a delay, and the caller should call again.
   */
  async tryToStop(): Promise<boolean> {
    const { member, electionTimeoutMs, platform } = this.#deps;
    const startMs = platform.clock.monotonicMs();
    if (this.#state === "serving") this.#signalledMs = startMs;
    this.#state = "waiting";
    if (!member.state.membership.voters().some(({ id }) => id === member.id)) return true;
    if (!this.#hadQuorum) {
      this.#read((succeeded) => {
        this.#hadQuorum ||= succeeded;
      });
    }
    let others = await this.#askOthers();
    if (isQuorumWithout([...others.values(), ...this.#witnessStates()])) {
      this.#state = "stopping";
      others = await this.#askOthers();
      assert(this.#state === "stopping", "a member reports that it stops throughout its last check");
      if (isQuorumWithout([...others.values(), ...this.#witnessStates()])) return true;
      this.#state = "waiting";
    }
    const replicas = await this.#replicas();
    if (this.#hasNoQuorumToLose(startMs) || isWaitingUseless([...others.values()], replicas)) {
      this.#state = "stopping";
      return true;
    }
    if (this.#hadQuorum) this.#logWait(others);
    // Add random jitter, so that two members that have each seen the other as "stopping" do not retry at the same time.
    await sleep(platform.timers, electionTimeoutMs / 2 + platform.random.below(electionTimeoutMs));
    return false;
  }

  /** For /readyz: returns why the rolling update must not proceed to pods with lower ordinals; null if it may. */
  async rolloutProblem(): Promise<string | null> {
    const { pod } = this.#deps;
    const others = this.#otherVoters();
    const connected = others.filter((each) => this.#isConnected(each));
    const down = others.filter((each) => !connected.includes(each));
    // A voter may be down, but the rolling update can still proceed if the other connected voters form a quorum without
    // this member. Counting this member too, the cluster then has one voter more than it needs, so it survives the next
    // restart.
    if (down.length === 0 || isQuorumWithout(others.map((each) => (down.includes(each) ? "down" : "serving"))))
      return null;
    const lower = connected.filter(({ name }) => (podOf(name)?.ordinal ?? pod.ordinal) < pod.ordinal);
    const { answers } = await fanOut(lower, (each) => this.#ask(each));
    // The cluster cannot spare another voter, and the rolling update restarts the pods with lower ordinals next. Pause
    // the update only if one of those pods has confirmed that it runs without --keep-quorum ("unguarded"), and so would
    // stop immediately. A pod that did not respond may lack the flag too, but is no reason to pause: pausing makes this
    // pod unready, and if the silent pod is the only other one, clients would have no ready pod.
    const unguarded = lower.filter((each) => answers.get(each) === "unguarded");
    if (unguarded.length === 0) return null;
    return `the rollout waits for ${namesOf(down)}, because a restart of ${namesOf(unguarded)} would cost the quorum`;
  }

  /** Passes this member's state to `tell`, synchronously or later, in response to another voter's request. */
  report(tell: (state: VoterState) => void): void {
    const { member } = this.#deps;
    if (this.#state === "stopping" || member.isStopping) tell("stopping");
    else this.#read((succeeded) => tell(succeeded ? this.#state : "down"));
  }

  /**
   * Returns the replica count: 0 if the StatefulSet or its namespace is deleted, and null if Kubernetes does not
   * respond.
   */
  async #replicas(): Promise<number | null> {
    const { set } = this.#deps;
    if (await set.isBeingDeleted()) return 0;
    return (await set.replicas()) ?? (set.isDenied ? 0 : null);
  }

  #hasNoQuorumToLose(nowMs: number): boolean {
    const others = this.#otherVoters();
    const isQuorumConnected = others.filter((each) => this.#isConnected(each)).length + 1 > (others.length + 1) / 2;
    const elections = isQuorumConnected ? NO_LEADER_ELECTIONS : NO_QUORUM_ELECTIONS;
    return !this.#hadQuorum && nowMs - this.#signalledMs >= elections * this.#deps.electionTimeoutMs;
  }

  /** Returns the witness's state as that of one more voter, as this member sees it; nothing if there is no witness. */
  #witnessStates(): VoterState[] {
    const status = this.#deps.member.consensus.witnessStatus;
    return status === null ? [] : [status.problem === null ? "serving" : "down"];
  }

  #isConnected({ id }: ClusterMember): boolean {
    return this.#deps.member.network.activeSinceMs(id) !== null;
  }

  #read(done: (succeeded: boolean) => void): void {
    this.#deps.member.consensus.read({ readReady: () => done(true), readFailed: () => done(false) });
  }

  #otherVoters(): ClusterMember[] {
    const { member } = this.#deps;
    return member.state.membership.voters().filter(({ id }) => id !== member.id);
  }

  async #askOthers(): Promise<ReadonlyMap<ClusterMember, VoterState>> {
    return (await fanOut(this.#otherVoters(), (each) => this.#ask(each))).answers;
  }

  async #ask(other: ClusterMember): Promise<VoterState> {
    const { client, electionTimeoutMs } = this.#deps;
    const state = await client.stopState(other, ANSWER_ELECTIONS * electionTimeoutMs);
    // A 404 response is taken to mean that the voter runs without --keep-quorum ("unguarded"). But any HTTP server can
    // send a 404, so count the voter as down unless it also has a Raft stream to this member.
    return state === "unguarded" && !this.#isConnected(other) ? "down" : state;
  }

  #logWait(others: ReadonlyMap<ClusterMember, VoterState>): void {
    const { clock, log } = this.#deps.platform;
    if (this.#loggedMs !== null && clock.monotonicMs() - this.#loggedMs < LOG_EVERY_MS) return;
    this.#loggedMs = clock.monotonicMs();
    log.warn("this member delays its stop, because the cluster would lose its quorum; SIGINT stops it at once", {
      "waits-for": namesOf([...others.keys()].filter((each) => !stays(others.get(each)!))) || "a change of membership",
    });
  }
}

function namesOf(members: readonly ClusterMember[]): string {
  return members.map(({ id, name }) => name || idText(id)).join(", ");
}
