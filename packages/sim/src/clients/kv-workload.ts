/**
 * Sets up the clients that read, write, watch and compact keys in a run, and decides when they act and which member
 * they call.
 */

import { Role } from "@quorate/raft";
import { type Actor, ClusterActor, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { Range } from "../oracles/kv-model.ts";
import { History, KEY_PREFIX } from "../oracles/strict-serializability.ts";
import { KvClient } from "./kv-client.ts";
import { type KeySpace, KvOperationGenerator, prefixed } from "./kv-operation-generator.ts";
import { MaintenanceClient } from "./maintenance-client.ts";
import { WatchClient } from "./watch-client.ts";

/** A linearizable read that loads no record, and therefore also works on a corrupt database. */
const COUNT: Range = { kind: "range", key: KEY_PREFIX, end: "\0", countOnly: true };
/**
 * The key ranges that the serializability checker ignores: those written by large-value-client.ts and
 * faults/disk-corruption.ts.
 */
const UNCHECKED_KEYS = [{ key: Buffer.from("d/"), rangeEnd: Buffer.from("d0") }, { key: Buffer.from("rot") }];
const PROBE_TIMEOUT_MS = 1000;
const PROBES_IN_FLIGHT_MAX = 12;

export class KvWorkload extends ClusterActor<Cluster> implements Actor {
  readonly #history: History;
  readonly #space: KeySpace;
  /**
   * The client that tries to provoke stale reads. It reads from the members that are most likely to be stale, at the
   * moments when they are most likely to be stale.
   */
  readonly #prober: KvClient;
  readonly #clients: KvClient[];
  readonly #watchClients: WatchClient[] = [];
  /** The members that were sent a read since the faults healed, and whether each has responded. */
  readonly #probed = new Map<SimNode, boolean>();

  constructor(cluster: Cluster) {
    super(cluster);
    const { prngs, config, verdict } = cluster.sim;
    const { profile } = config;
    const isAboutKeys = profile === "storage" || profile === "everything";
    this.#history = new History(cluster.ledger, verdict);
    // No bulk writes with tiny compaction batches: compacting that many keys would take minutes.
    const mayBulk = isAboutKeys && config.settings.compactionBatchLimit! > 100;
    const bulkOneIn = mayBulk ? prngs.parameter("bulk", [0, 50, 100]) : 0;
    this.#space = {
      groups: [...(bulkOneIn > 0 ? "abcd" : prngs.parameter("key groups", ["a", "ab", "abcd"]))],
      keysPerGroup: prngs.parameter("keys per group", [1, 2, 5]),
      valueBytes: prngs.parameter("value bytes", [0, 30, 60]),
      bulkOneIn,
    };
    this.#prober = new KvClient("probe", cluster, this.#history);
    this.#clients = [this.#prober];
    for (let number = prngs.parameter("kv clients", [2, 3, 4]); number > 0; number--) this.#addKvClient(`c${number}`);
    const watchClients = prngs.parameter(
      "watch clients",
      isAboutKeys || cluster.sim.hasObservers ? [1, 2, 3] : [0, 1, 1],
    );
    for (let number = watchClients; number > 0; number--) this.#addWatchClient(`w${number}`);
    const maintenanceMs = config.electionMs * prngs.parameter("upkeep every", isAboutKeys ? [0, 0.3, 1, 3] : [0, 1, 3]);
    const maintenance = new MaintenanceClient(cluster);
    if (maintenanceMs > 0)
      cluster.sim.every("upkeep", maintenanceMs, (rng) => maintenance.step(rng, this.#generator(rng)));
    if (cluster.sim.hasObservers) this.#addBoundedReader();
    if (config.isExtreme) this.#addWiper(maintenance);
    if (profile === "reads" || profile === "witness" || prngs.parameter("probes", [true, false, false, false]))
      this.#probeForStaleReads();
  }

  pendingForService(): PendingCondition | null {
    const probed = this.#probed;
    const silent = this.cluster.runningNodes().filter((node) => !node.member.isLearner && probed.get(node) !== true);
    for (const node of silent.filter((each) => !probed.has(each))) {
      probed.set(node, false);
      this.#prober.send(node, COUNT, PROBE_TIMEOUT_MS, (isAnswered) => {
        if (isAnswered) probed.set(node, true);
        else probed.delete(node);
      });
    }
    if (silent.length === 0) return null;
    const rule = "every voter and observer answers linearizable reads after the faults heal";
    return { oracle: "liveness", rule, detail: this.cluster.describe() };
  }

  pendingForQuiescence(): PendingCondition | null {
    const waiting = this.#clients.find((each) => each.inFlight > 0);
    if (waiting !== undefined) return { oracle: "liveness", rule: "calls complete", detail: waiting.name };
    return this.#watchClients.flatMap((each) => each.pendingForQuiescence() ?? [])[0] ?? null;
  }

  verify(): void {
    this.#history.verify();
  }

  #generator(rng: Prng): KvOperationGenerator {
    return new KvOperationGenerator(rng, this.#space, this.cluster.ledger);
  }

  #addKvClient(name: string): void {
    const cluster = this.cluster;
    const { prngs, config } = cluster.sim;
    const client = new KvClient(name, cluster, this.#history);
    const inFlightMax = prngs.parameter(`calls of ${name}`, [1, 3, 8]);
    const habit = prngs.parameter(`habit of ${name}`, ["wanders", "wanders", "stays", "follows leaders"] as const);
    const readsInTen = config.profile === "reads" ? 6 : 4;
    let at: SimNode | null = null;
    let writes = 0;
    this.#clients.push(client);
    cluster.sim.every(name, config.heartbeatMs * prngs.parameter("think", [0.5, 1, 3]), (rng) => {
      if (client.inFlight >= inFlightMax) return;
      // A client with the habit "follows leaders" keeps calling the same member for as long as that member believes it
      // is the leader.
      const stays = at?.state === "up" && (habit === "stays" || (habit === "follows leaders" && believesToLead(at)));
      if (!stays) at = (habit === "follows leaders" ? cluster.leader() : null) ?? rng.pickIfAny(cluster.runningNodes());
      if (at === null) return;
      const generator = this.#generator(rng);
      const operation = rng.below(10) < readsInTen ? generator.read() : generator.write(`${name}.${++writes}`);
      client.send(at, operation, client.timeoutMs(rng));
    });
  }

  /**
   * Adds a client that makes bounded-staleness reads (no ReadIndex, but a maximum age or minimum revision). It prefers
   * the node that lags most.
   */
  #addBoundedReader(): void {
    const cluster = this.cluster;
    const { sim, ledger } = cluster;
    const { heartbeatMs, electionMs } = sim.config;
    const client = new KvClient("bounded", cluster, this.#history);
    const read: Range = { kind: "range", ...prefixed(KEY_PREFIX), serializable: true };
    const counted = (isAnswered: boolean): void => sim.count(isAnswered ? "boundsKept" : "boundsRefused");
    this.#clients.push(client);
    sim.every(client.name, 2 * heartbeatMs, (rng) => {
      const fronts = cluster
        .runningNodes()
        .sort((a, b) => a.member.state.store.revision - b.member.state.store.revision);
      const at = rng.oneIn(2) ? fronts[0] : rng.pickIfAny(fronts);
      if (!at || client.inFlight >= PROBES_IN_FLIGHT_MAX) return;
      const maxAgeMs = rng.pick([0, heartbeatMs, electionMs, electionMs, 3 * electionMs, Number.POSITIVE_INFINITY]);
      const minRevision = rng.oneIn(2) ? 0 : Math.max(0, ledger.revision - rng.below(4));
      client.send(at, read, client.timeoutMs(rng), counted, { maxAgeMs, minRevision });
    });
  }

  #addWatchClient(name: string): void {
    const { sim } = this.cluster;
    const client = new WatchClient(name, this.cluster);
    const everyMs = sim.config.electionMs * sim.prngs.parameter(`pace of ${name}`, [0.2, 0.5, 2]);
    this.#watchClients.push(client);
    sim.every(name, everyMs, (rng) => client.step(rng, this.#generator(rng)));
  }

  /**
   * Adds a client that periodically deletes all keys except those of leases and locks, to test the special case of
   * hashing an empty store.
   */
  #addWiper(maintenance: MaintenanceClient): void {
    const cluster = this.cluster;
    const { sim, ledger, calls } = cluster;
    const client = new KvClient("wiper", cluster, this.#history);
    const timeoutMs = 2 * sim.config.electionMs;
    this.#clients.push(client);
    sim.every(client.name, 2 * sim.config.electionMs, () => {
      const at = cluster.leader();
      if (at === null) return;
      maintenance.hashAroundCompaction(at, ledger.revision);
      for (const request of UNCHECKED_KEYS) {
        calls.send(at, "DeleteRange", request, timeoutMs);
      }
      client.send(at, { kind: "delete", ...prefixed(KEY_PREFIX), prevKv: false }, timeoutMs);
    });
    ledger.onChange(({ revision, events }, node) => {
      if (events.some(({ state }) => state !== null) || ledger.keysAt(revision).length > 0) return;
      sim.count("storesEmptied");
      sim.coverage.reach("the store has no keys");
      node.process.after(sim.config.heartbeatMs, () => {
        if (sim.phase === "stopped" || node.state !== "up" || sim.step("emptied") === null) return;
        maintenance.hashAroundCompaction(node, revision);
      });
    });
  }

  /**
   * Tries to provoke stale reads in two situations. When a member applies a write, sends reads to the members that are
   * still in an older term. When a member has just been elected or started, sends a read to that member.
   */
  #probeForStaleReads(): void {
    const cluster = this.cluster;
    const { sim } = cluster;
    const probe = (node: SimNode, situation: string): void => {
      if (sim.phase !== "faults" || this.#prober.inFlight >= PROBES_IN_FLIGHT_MAX) return;
      const rng = sim.step(this.#prober.name);
      if (rng === null) return;
      sim.coverage.reach(`read at ${situation}`);
      this.#prober.send(node, COUNT, sim.config.electionMs * rng.between(0.5, 3));
    };
    cluster.ledger.onChange((_change, first) => {
      for (const node of cluster.runningNodes()) {
        if (node.raft.term >= first.raft.term) continue;
        if (believesToLead(node)) sim.count("readsAtDeposedLeaders");
        probe(node, believesToLead(node) ? "a deposed leader" : "a member of an older term");
      }
    });
    cluster.listen({
      trigger: (node, name) => {
        if (node.state === "up" && (name === "elected" || name === "started")) probe(node, `a member just ${name}`);
      },
    });
  }
}

function believesToLead(node: SimNode): boolean {
  return node.raft.role === Role.Leader;
}
