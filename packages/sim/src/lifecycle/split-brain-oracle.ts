/**
 * Checks for split brain. Among a cluster and the clusters that were recovered from it, at most one may accept writes
 * once their members can communicate. All clusters of a simulation run are related in this way. Only acknowledged
 * writes are examined.
 *
 * Two members can communicate once no partition separates them and the member of the newer cluster is serving. The
 * older cluster then has a grace period in which to stop accepting writes:
 *
 * - Normally the grace period covers one failed dial and one successful dial.
 * - A member of the older cluster that starts later gets no grace period.
 * - Two clusters that were recovered from the same cluster do not dial each other. They get the documented time for
 *   discovering each other.
 * - A member started with --force-new-cluster stops the other members only after its first write. The grace period
 *   starts no earlier than that write.
 *
 * This file also checks that no two machines accept writes as the same member.
 */
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";
import { TICK_MS } from "./member-server.ts";
import type { AcknowledgedWrite, Writers } from "./write-clients.ts";

const RIVALS_MEET_WITHIN_MS = 15_000;

export class SplitBrainOracle {
  readonly #deployment: Deployment;
  /** The clusters, in the order of their first acknowledged writes. */
  readonly #clusters: string[] = [];
  /** For each cluster, the time of its first acknowledged write. */
  readonly #usedSinceMs = new Map<string, number>();
  readonly #latest = new Map<Machine, AcknowledgedWrite>();

  constructor(deployment: Deployment, writers: Writers) {
    this.#deployment = deployment;
    writers.onAcknowledged.push((write) => this.#acknowledged(write));
  }

  #acknowledged(write: AcknowledgedWrite): void {
    const { cluster } = write;
    if (!this.#clusters.includes(cluster)) {
      this.#clusters.push(cluster);
      this.#usedSinceMs.set(cluster, this.#deployment.sim.time.nowMs);
    }
    this.#latest.set(write.machine, write);
    for (const other of this.#latest.values()) {
      const newerBy = this.#clusters.indexOf(cluster) - this.#clusters.indexOf(other.cluster);
      if (newerBy > 0) this.#validate(other, write);
      else if (newerBy < 0) this.#validate(write, other);
      else if (other !== write && other.server.memberId === write.server.memberId) this.#checkCopies(other, write);
    }
  }

  /**
   * Checks two writes that different machines acknowledged under the same member ID. That is legal only if the second
   * machine began serving after the first write was sent, as when the member has moved.
   */
  #checkCopies(earlier: AcknowledgedWrite, later: AcknowledgedWrite): void {
    if (later.server.servingSinceMs! > earlier.sentMs) return;
    const detail = `${earlier.machine.name} has acknowledged ${earlier.key}, and ${later.machine.name} ${later.key}`;
    throw this.#deployment.sim.verdict.violate("no-split-brain", "no two processes run as one member", detail);
  }

  #validate(older: AcknowledgedWrite, newer: AcknowledgedWrite): void {
    const { sim, network, healedMs } = this.#deployment;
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
    const [a, b] = [older, newer].map(
      ({ key, machine, cluster }) => `${machine.name} has acknowledged ${key} in ${cluster}`,
    );
    const rule = "at most one cluster of a lineage accepts writes once its members can communicate";
    throw sim.verdict.violate(
      "no-split-brain",
      rule,
      `${a}, and ${b}; they have been connected since ${sinceMs.toFixed(0)} ms`,
    );
  }
}
