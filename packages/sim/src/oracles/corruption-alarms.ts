/**
 * Runs the production corruption checks (the periodic and the compaction hash check) in some runs, and validates them:
 * they must not accuse a member whose keys are correct, and must not pass while a member differs.
 *
 * Members never really differ, as equal-state.ts verifies. So in some runs one member only appears to differ: the
 * simulated link alters every hash exchanged with that member. An alarm is validated but not proposed, because it would
 * block all writes.
 */

import { AlarmRequest } from "@quorate/api/messages";
import { CorruptionMonitor, type FetchHash, type HashAnswer } from "@quorate/member";
import { type Log, silentLog } from "@quorate/platform";
import { type Actor, beforeEachCall, Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

const TIMEOUT_MS = 1000;
/** The member ID in an alarm if no majority identifies the corrupt member. */
const NOBODY_KNOWS = 0n;

export class CorruptionAlarms extends Checker<Cluster> implements Actor {
  protected readonly oracle = "equal-state";
  readonly #check: "none" | "all keys" | "compactions";
  readonly #hasDiffering: boolean;
  /**
   * The member whose hashes the simulated link alters. The first member that requests a hash is chosen, so that the
   * altered member is the leader for a while.
   */
  #differing: SimNode | null = null;

  constructor(cluster: Cluster) {
    super(cluster);
    const { prngs, config } = cluster.sim;
    const isAboutKeys = config.profile === "storage" || config.profile === "everything";
    const isChecked = isAboutKeys || prngs.parameter("checks for corruption", [true, false, false]);
    this.#check = isChecked ? prngs.parameter("corruption check", ["all keys", "compactions", "compactions"]) : "none";
    this.#hasDiffering = prngs.parameter("differing member", [true, false, false]);
  }

  started(node: SimNode): void {
    if (this.#check === "none") return;
    const { member } = node;
    const { id, options, state, consensus, counters, longReads } = member;
    const everyMs = this.sim.config.electionMs / 2;
    /** The revisions for which a hash was exchanged with the member whose hashes are altered. */
    const differingAt = new Set<number>();
    const askHash: FetchHash = (other, _clusterId, revision, done) => {
      if (this.#hasDiffering) this.#differing ??= node;
      const isDiffering = node === this.#differing || other.id === this.#differing?.id;
      if (isDiffering) differingAt.add(revision);
      this.#ask(node, other.id, revision, (answer) => {
        if (!isDiffering || answer.kind !== "hashed") return done(answer);
        done({ kind: "hashed", hashed: { ...answer.hashed, hash: (answer.hashed.hash ^ 1) >>> 0 } });
      });
    };
    const log: Log = { ...silentLog };
    log.info = (message, fields) => {
      if (message !== "successfully checked hash on whole cluster") return;
      this.#passed(node, differingAt.delete((fields as { revision: number }).revision));
    };
    const propose = (_op: unknown, bytes: Uint8Array, start: number, end: number): void =>
      this.#accused(node, AlarmRequest.decode(bytes, start, end).memberID);
    const monitor = new CorruptionMonitor(
      { id, options, state, consensus, counters, longReads, flush: () => member.flush(), proposals: { propose } },
      {
        corruptCheckMs: this.#check === "all keys" ? everyMs : 0,
        compactHashCheckMs: this.#check === "compactions" ? everyMs : 0,
        fetchHash: askHash,
        log,
      },
    );
    monitor.start();
    beforeEachCall(member, "stop", () => monitor.stop());
  }

  #ask(from: SimNode, id: bigint, revision: number, done: (answer: HashAnswer) => void): void {
    const { network, sim } = this.cluster;
    const { process } = from;
    let isDone = false;
    const end = (answer: HashAnswer): void => {
      if (!isDone) done(answer);
      isDone = true;
    };
    process.after(TIMEOUT_MS, () => end({ kind: "unreachable", message: "timed out" }));
    const asked = this.cluster.runningMembers().find((node) => node.id === id);
    if (asked === undefined || !network.isConnected(from.id, id)) return;
    const delayMs = (): number => network.conditions.delayMs * sim.prngs.get("hashes").between(0, 4);
    asked.process.after(delayMs(), () => {
      if (asked.state === "up")
        asked.requests?.hashKv(revision, (answer) => process.after(delayMs(), () => end(answer)));
    });
  }

  #passed(leader: SimNode, hasDiffering: boolean): void {
    this.sim.count("hashChecksPassed");
    const isMember = leader.member.state.membership.members().some(({ id }) => id === this.#differing?.id);
    if (!hasDiffering || !isMember) return;
    const detail = `${leader.name} finds all members equal, but ${this.#differing?.name} differs`;
    this.fail("the corruption check does not pass while a member differs", detail);
  }

  #accused(leader: SimNode, id: bigint): void {
    const name = this.cluster.nameOf(id);
    // If no majority agrees on a hash, the periodic check of all keys trusts the leader's hash, as in etcd. So the
    // check may accuse the wrong member.
    const mayErr = id === NOBODY_KNOWS || (this.#check === "all keys" && leader === this.#differing);
    this.sim.count("corruptionsFound");
    if (id === this.#differing?.id || (mayErr && this.#differing !== null)) return;
    const detail = `${leader.name}, checking ${this.#check}, accuses ${id === NOBODY_KNOWS ? "somebody" : name}`;
    this.fail("the corruption check accuses no member whose keys are right", detail);
  }
}
