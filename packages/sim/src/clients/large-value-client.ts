/**
 * A simulated client that writes large values, which exercise several rare paths:
 *
 * - A WAL write spans several disk sectors, so a power failure can tear it.
 * - WAL segments and database files fill up.
 * - Values are evicted from the cache, so reads go to disk and hit injected corruption.
 * - In some simulation runs, the values exceed a tiny quota or a tiny size limit for the revision history. In a few
 *   runs, exceeding the history limit makes the leader compact.
 * - In others, the members' gauges find no free memory for a while, or cannot look.
 */

import { AlarmType } from "@quorate/api";
import type { MemoryLimits } from "@quorate/member";
import { CompactionEstimator } from "@quorate/mvcc";
import { type Actor, Checker, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import { describeKey, isSameKey, isSameList, keyStateOf, textOf } from "../oracles/revision-ledger.ts";

const PREFIX = "d/";
const ALL = { key: Buffer.from(PREFIX), rangeEnd: Buffer.from("d0") };
const KEY_COUNT = 6;
const TIMEOUT_MS = 3000;
/**
 * After this time the client stops writing large values, and only reads and deletes. Otherwise hashing and restarts
 * would dominate the CPU time of a long run.
 */
const WRITES_FOR_MS = 15_000;
/**
 * The quotas from which a simulation run chooses one. 0 selects the default quota. For scale, an empty database already
 * uses 20 kB of the quota.
 */
const QUOTAS_BYTES = [0, 0, 0, 45_000];
const HISTORY_LIMIT_BYTES = 20_000;
/**
 * A size limit for the revision history, so small that the leader usually compacts automatically before the maintenance
 * client requests a compaction.
 */
const SHORT_HISTORY_BYTES = 2000;
const A_DAY = { mode: "recent", retentionMs: 86_400_000 } as const;
/** A memory whose budget holds all of a run, with a margin so small that a few keys fill a member which has none free. */
const SMALL_MEMORY = { limitBytes: 4_000_000, heapBytes: 4_000_000, marginBytes: 600 } as const;

export class LargeValueClient extends Checker<Cluster> implements Actor {
  protected readonly oracle = "nothing-lost";
  readonly #quotaBytes: number;
  readonly #compactsForSpace: boolean;
  readonly #lacksMemory: boolean;
  #isAlarmed = false;
  #waitingPuts = 0;

  constructor(cluster: Cluster) {
    super(cluster);
    const { sim } = cluster;
    const { profile } = sim.config;
    this.#quotaBytes = profile === "storage" ? sim.prngs.parameter("quota", QUOTAS_BYTES) : 0;
    this.#compactsForSpace = this.#quotaBytes > 0 && sim.prngs.parameter("compacts for space", [false, false, true]);
    this.#lacksMemory =
      profile === "storage" && this.#quotaBytes === 0 && sim.prngs.parameter("lacks memory", [false, false, true]);
    if (profile !== "storage" && (profile !== "everything" || sim.prngs.parameter("small values", [true, false])))
      return;
    sim.every("bulk", sim.prngs.parameter("large values every", [100, 300]), (rng) => this.#call(rng));
  }

  pendingForQuiescence(): PendingCondition | null {
    if (this.#waitingPuts === 0) return this.#pendingCompaction();
    return this.pending("large puts complete after the faults heal", `${this.#waitingPuts} wait`, "liveness");
  }

  opening(node: SimNode): void {
    const { machine } = node;
    if (this.#lacksMemory) node.memoryLimits = this.#memoryOf(node);
    if (this.#quotaBytes === 0) return;
    const history = this.#compactsForSpace
      ? { historyLimitBytes: SHORT_HISTORY_BYTES, autoCompaction: A_DAY }
      : { historyLimitBytes: HISTORY_LIMIT_BYTES };
    machine.settings = { ...machine.settings, quotaBytes: this.#quotaBytes, ...history };
  }

  #memoryOf({ name, process }: SimNode): MemoryLimits {
    const { sim } = this;
    const { limitBytes } = SMALL_MEMORY;
    const rng = sim.prngs.get(`gauge of ${name}`);
    const read = () => (sim.time.nowMs > WRITES_FOR_MS ? limitBytes : rng.pick([0, 0, 2000, 4000, null]));
    return { ...SMALL_MEMORY, measure: (done) => process.nextTurn(() => done({ limitBytes, freeBytes: read() })) };
  }

  #pendingCompaction(): PendingCondition | null {
    const leader = this.#compactsForSpace ? this.cluster.leader() : null;
    if (leader === null) return null;

    const { store } = leader.member.state;
    const { liveBytes, historyBytes } = store.index;
    if (historyBytes < SHORT_HISTORY_BYTES) return null;

    // Beyond its limit, the history may keep only the quota that deleted keys have vacated.
    const estimator = new CompactionEstimator(store);
    while (estimator.step(1000));
    if (liveBytes + historyBytes < Math.min(estimator.peakBytes, this.#quotaBytes) + SHORT_HISTORY_BYTES) return null;

    return this.pending("a leader compacts a history that nears its limit", `${historyBytes} bytes are kept`, "bounds");
  }

  #call(rng: Prng): void {
    const { calls, sim } = this.cluster;
    const at = rng.pickIfAny(this.cluster.runningNodes());
    if (at === null) return;
    this.#countAlarms();
    const isLate = sim.time.nowMs > WRITES_FOR_MS;
    if (isLate && !this.#isAlarmed && !rng.oneIn(10)) return;
    if (this.#isAlarmed || rng.oneIn(30)) {
      sim.trace.line("bulk", () => `deletes its keys through ${at.name}`);
      calls.send(at, "DeleteRange", ALL, TIMEOUT_MS);
    } else if (isLate || rng.oneIn(3)) this.#read(at);
    else this.#put(at, `${PREFIX}${rng.below(KEY_COUNT)}`, randomValue(rng));
  }

  #put(at: SimNode, key: string, value: Buffer): void {
    const { calls, ledger, sim } = this.cluster;
    const { era } = ledger;
    sim.trace.line("bulk", () => `puts ${value.length} bytes under ${key} through ${at.name}`);
    this.#waitingPuts++;
    calls.send(at, "Put", { key: Buffer.from(key), value }, TIMEOUT_MS, ({ response }) => {
      this.#waitingPuts--;
      if (response === null || ledger.era !== era) return;
      const { revision } = response.header!;
      sim.count("largePuts");
      if (ledger.keyAt(key, revision)?.value === textOf(value)) return;
      this.fail("a large value is stored as it was sent", `${key} at ${revision}`);
    });
  }

  #read(at: SimNode): void {
    const { calls, ledger, sim } = this.cluster;
    const { era } = ledger;
    calls.send(at, "Range", { ...ALL, serializable: true }, TIMEOUT_MS, ({ response }) => {
      if (response === null || ledger.era !== era) return;
      const { header, kvs } = response;
      const found = kvs.map(keyStateOf);
      sim.count("largeReads");
      if (isSameList(found, ledger.keysAt(header!.revision, PREFIX), isSameKey)) return;
      const detail = `${at.name} answers [${found.map(describeKey)}] at revision ${header!.revision}`;
      this.fail("what is read from a disk is what was written", detail);
    });
  }

  #countAlarms(): void {
    const leader = this.cluster.leader();
    if (leader === null || (this.#quotaBytes === 0 && !this.#lacksMemory)) return;
    const isAlarmed = leader.member.state.alarms.list(AlarmType.NOSPACE).length > 0;
    const cause = this.#lacksMemory ? "memory" : "quota";
    if (isAlarmed !== this.#isAlarmed) this.sim.count(isAlarmed ? `${cause}Alarms` : `${cause}AlarmsEnded`);
    this.#isAlarmed = isAlarmed;
  }
}

/**
 * Returns a value that repeats a random sequence of letters, so that values range from highly compressible to
 * incompressible.
 */
function randomValue(rng: Prng): Buffer {
  const sizeBytes = 200 + rng.below(rng.pick([600, 600, 6000]));
  const run = Uint8Array.from({ length: rng.pick([5, 60, 800]) }, () => 97 + rng.below(26));
  return Buffer.alloc(sizeBytes, run);
}
