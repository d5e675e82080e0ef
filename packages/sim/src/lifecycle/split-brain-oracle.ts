/**
 * The oracle that at most one cluster of a lineage takes writes once its members can talk. It looks at acknowledged writes alone, and
 * every cluster of a world is of one lineage.
 *
 * Two members can talk from the moment at which no partition separates them and the member of the newer cluster serves. They get the time
 * for one dial to fail and another to be answered. A member of the older cluster that starts later gets no time at all.
 * Two recoveries of one cluster do not dial each other, and get the time that the product promises for finding each other.
 * A forced member that nobody has written to fences nobody, so the time begins no earlier than its first write.
 *
 * Nor do two machines take writes as one member.
 */
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";
import { TICK_MS } from "./member-server.ts";
import type { AcknowledgedWrite, Writers } from "./write-clients.ts";

const RIVALS_MEET_WITHIN_MS = 15_000;

export class SplitBrainOracle {
  readonly #deployment: Deployment;
  /** In the order in which they have taken their first writes. */
  readonly #clusters: string[] = [];
  /** By cluster, when it has acknowledged its first write (ms). */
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
      else if (other !== write && other.server.memberId === write.server.memberId) this.#judgeCopies(other, write);
    }
  }

  /** A member may have moved, so one machine may take writes after the other. */
  #judgeCopies(earlier: AcknowledgedWrite, later: AcknowledgedWrite): void {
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
    const rule = "at most one cluster of a lineage takes writes once its members can talk";
    throw sim.verdict.violate("no-split-brain", rule, `${a}, and ${b}; they can talk since ${sinceMs.toFixed(0)} ms`);
  }
}
