/**
 * Checks for split brain. A disaster recovery creates a new cluster while the old cluster may still be running. Once
 * members of the two can communicate, at most one of the clusters may accept writes. The rule applies to any two
 * clusters of a simulation run, because all descend from the same cluster. Only acknowledged writes are examined.
 *
 * The members can communicate once no partition separates them and the new cluster's member is serving. The old cluster
 * then has a grace period in which to stop accepting writes:
 *
 * - Normally the grace period covers one failed dial and one successful dial.
 * - A member of the old cluster that starts later gets no grace period.
 * - If both clusters were recovered from the same third cluster, they do not dial each other. The grace period then
 *   includes the documented time that they need to discover each other.
 * - If --force-new-cluster created the new cluster, it stops the old cluster only after its own first write. The grace
 *   period starts no earlier than that write.
 *
 * This file also checks that no two machines accept writes as the same member.
 */
import { Checker } from "../actor.ts";
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";
import { TICK_MS } from "./member-server.ts";
import type { AcknowledgedWrite, Writers } from "./write-clients.ts";

const RIVALS_MEET_WITHIN_MS = 15_000;

export class SplitBrainOracle extends Checker<Deployment> {
  protected readonly oracle = "no-split-brain";
  /** For each cluster, the time of its first acknowledged write. */
  readonly #usedSinceMs = new Map<string, number>();
  readonly #latest = new Map<Machine, AcknowledgedWrite>();

  constructor(deployment: Deployment, writers: Writers) {
    super(deployment);
    writers.onAcknowledged.push((write) => this.#acknowledged(write));
  }

  #acknowledged(write: AcknowledgedWrite): void {
    const { cluster } = write;
    if (!this.#usedSinceMs.has(cluster)) this.#usedSinceMs.set(cluster, this.sim.time.nowMs);
    const clusters = [...this.#usedSinceMs.keys()];
    this.#latest.set(write.machine, write);
    for (const other of this.#latest.values()) {
      const newerBy = clusters.indexOf(cluster) - clusters.indexOf(other.cluster);
      if (newerBy > 0) this.#validate(other, write);
      else if (newerBy < 0) this.#validate(write, other);
      else if (other !== write && other.server.memberId === write.server.memberId) this.#checkCopies(other, write);
    }
  }

  /**
   * Checks that two machines did not run as the same member at once. Machine A acknowledged the write `earlier`, and
   * machine B acknowledged `later` under the same member ID. That is legal only if B began serving after `earlier` was
   * sent, as when the member has moved from A to B.
   */
  #checkCopies(earlier: AcknowledgedWrite, later: AcknowledgedWrite): void {
    if (later.server.servingSinceMs! > earlier.sentMs) return;
    this.fail("no two processes run as one member", describeWrites(earlier, later));
  }

  #validate(older: AcknowledgedWrite, newer: AcknowledgedWrite): void {
    const { sim, network, healedMs } = this.cluster;
    const { electionMs, network: conditions } = sim.config;
    if (!newer.server.isOpenToClients || network.isCut(older.server.id, newer.server.id)) return;
    const isForced = older.server.clusterId === newer.server.clusterId;
    const sinceMs = Math.max(
      healedMs,
      newer.server.servingSinceMs!,
      isForced ? this.#usedSinceMs.get(newer.cluster)! : 0,
    );
    const areRivals =
      !isForced && older.server.replaces.length > 0 && !newer.server.replaces.includes(older.server.clusterId);
    const graceMs =
      1.2 * (electionMs + TICK_MS + (areRivals ? RIVALS_MEET_WITHIN_MS : 0)) + (areRivals ? 9 : 3) * conditions.delayMs;
    if (Math.min(older.sentMs, newer.sentMs) <= sinceMs + graceMs) return;
    const detail = `${describeWrites(older, newer)}; they have been connected since ${sinceMs.toFixed(0)} ms`;
    this.fail("at most one cluster of a lineage accepts writes once its members can communicate", detail);
  }
}

function describeWrites(...writes: AcknowledgedWrite[]): string {
  return writes
    .map((each) => `${each.machine.name} acknowledges ${each.changes[0]!.id} in ${each.cluster}`)
    .join(", and ");
}
