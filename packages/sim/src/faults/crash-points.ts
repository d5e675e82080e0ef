/**
 * Crashes simulated processes between two disk calls. The random fault injector (nemesis.ts) uses these faults on
 * running members. {@link CrashPoints} targets operations that are too short for a randomly timed fault to hit:
 * startups (including the first), long WAL writes, file rewrites, repairs and snapshot installation.
 */

import type { SimDiskCall } from "@quorate/wal/testing";
import { type Actor, ClusterActor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { Fault, FaultContext } from "./fault.ts";

/**
 * The point at which a process crashes. The simulator waits for a disk call whose description ({@link describeCall})
 * matches `pattern`, lets `later` more disk calls pass, and then crashes the process.
 */
interface CrashPoint {
  readonly pattern: RegExp;
  readonly later: number;
  readonly how: "crash" | "kill";
  readonly downMs: number;
}

/**
 * Patterns for the disk calls at which a process may be crashed. Most disk calls are WAL writes, so the rare calls have
 * separate patterns. A crash just before an fsync loses the most data.
 */
const PATTERNS: readonly RegExp[] = [
  /./,
  /\/db/,
  /^sync /,
  /^sync .*manifest/,
  /^syncDirectory/,
  /^open .*\.rev, tidying/,
  /^remove /,
  /^rename .*manifest/,
  /^(open|rename|remove|truncate) .*\.wal/,
  /index/,
  /\/snap\//,
];

/**
 * The short operations during which a crash might be injected, keyed by the name of the event that starts each one. A
 * crash during such an operation is `rarity` times less likely than a crash during startup. The crash happens within
 * `calls` disk calls after the event.
 */
const BRIEF_TRIGGERS = new Map([
  ["long save begins", { rarity: 10, calls: 1 }],
  ["file is deleted", { rarity: 4, calls: 2 }],
  ["file is rewritten", { rarity: 2, calls: 10 }],
]);

/** A fault that waits for a matching disk call is canceled after this time. */
export const AWAITS_CALL_MS = 10_000;

export const CRASH_POINT_FAULTS: readonly Fault[] = [
  {
    name: "cutShort",
    profiles: ["storage"],
    inject(context) {
      const { cluster, victim, rng, lastsMs: downMs, undoLater } = context;
      const later = rng.pick([0, 0, 1, rng.below(4), rng.below(12), rng.below(12)]);
      const how = rng.oneIn(3) ? "kill" : "crash";
      undoLater(arm(cluster, victim, { pattern: rng.pick(PATTERNS), later, how, downMs }), AWAITS_CALL_MS);
      if (how === "kill" || rng.oneIn(4)) failPowerAfterNextStart(context);
    },
  },
  {
    // A killed process's unsynced writes are still visible to the next process, which must not assume that they are
    // durable.
    name: "killThenCrash",
    profiles: ["storage"],
    inject(context) {
      const { cluster, victim, rng, undoLater } = context;
      const [pattern, later] = rng.pick<[RegExp, number]>([
        [/^rename .*manifest/, 1],
        [/^rename /, 1],
        [/^syncDirectory/, 0],
        [/^(sync|writeDurably) /, 0],
      ]);
      undoLater(arm(cluster, victim, { pattern, later, how: "kill", downMs: rng.between(0, 200) }), AWAITS_CALL_MS);
      failPowerAfterNextStart(context);
    },
  },
];

/**
 * Cuts the power of the fault's target member after its next start. The power fails during startup or soon after. If
 * the startup omitted an fsync, no later fsync then has time to hide the omission.
 */
export function failPowerAfterNextStart({ cluster, victim, rng, lastsMs, undoLater }: FaultContext): void {
  const [when, pattern, later] = rng.pick<["opening" | "started", RegExp, number]>([
    ["opening", /./, rng.below(15)],
    ["started", /./, rng.below(30)],
    ["started", /^syncDirectory .*\/db/, 0],
    ["started", /^syncDirectory .*\/db/, 0],
  ]);
  const { process } = victim;
  let disarm: (() => void) | null = null;
  const end = cluster.listen({
    [when]: (node: SimNode) => {
      if (node !== victim || node.process === process) return;
      disarm ??= arm(cluster, victim, { pattern, later, how: "crash", downMs: lastsMs });
    },
  });
  undoLater(() => {
    end();
    disarm?.();
  }, 2 * AWAITS_CALL_MS);
}

export class CrashPoints extends ClusterActor<Cluster> implements Actor {
  /**
   * On average, a crash interrupts one in this many first starts of a member; 0 means never. `#startsOneIn` is the same
   * rate for restarts, and `#installationsOneIn` for snapshot installations.
   */
  readonly #firstStartsOneIn: number;
  readonly #startsOneIn: number;
  readonly #installationsOneIn: number;

  constructor(cluster: Cluster) {
    super(cluster);
    const { prngs, config } = cluster.sim;
    const isOften = config.profile === "storage" && !config.isExtreme;
    const choices = isOften ? [2, 4, 8] : config.profile === "everything" ? [0, 0, 4] : [0];
    this.#firstStartsOneIn = prngs.parameter("first starts are cut", isOften ? [2] : [0, 0, 0, 2]);
    this.#startsOneIn = prngs.parameter("starts are cut", choices);
    this.#installationsOneIn = isOften ? 1.5 : prngs.parameter("installations are cut", choices);
  }

  opening(node: SimNode): void {
    const isFirst = node.requests === null;
    const rng = this.#step("starts", isFirst ? this.#firstStartsOneIn : this.#startsOneIn);
    // A first start makes about thirty disk calls, the first of which create the WAL. A restart makes only a few.
    if (rng !== null) this.#arm(node, rng, rng.below(isFirst ? rng.pick([8, 35]) : 10));
  }

  trigger(node: SimNode, name: string): void {
    const brief = BRIEF_TRIGGERS.get(name);
    if (brief !== undefined) {
      const rng = this.#step("moments", brief.rarity * this.#startsOneIn);
      if (rng !== null) this.#arm(node, rng, rng.below(brief.calls));
      return;
    }
    const isRepair = name === "whole database is fetched";
    if (!isRepair && name !== "snapshot is installed" && name !== "snapshot arrives") return;
    // Inject faults twice as often when a snapshot is installed as when it arrives, because that last step is the
    // rarest and the most error-prone.
    const oneIn = name === "snapshot arrives" ? 2 * this.#installationsOneIn : this.#installationsOneIn;
    const rng = this.#step("installations", isRepair ? 2 : oneIn);
    if (rng === null) return;
    const { sim, serviceManager } = this.cluster;
    const { electionMs } = sim.config;
    if (isRepair || rng.oneIn(2)) this.#arm(node, rng, rng.pick([1, rng.below(4), rng.below(30)]));
    // Hang the receiver's storage while the leader's log keeps growing.
    else if (name === "snapshot arrives") sim.time.after(rng.between(0, electionMs), node.process.hangStorage());
    else {
      sim.count("stopsInInstallations");
      node.process.deliver(() => serviceManager.stop(node, rng.between(0, electionMs)));
    }
  }

  #step(actor: string, oneIn: number): Prng | null {
    const { sim } = this.cluster;
    const rng = oneIn > 0 && sim.phase === "faults" ? sim.step(actor) : null;
    return rng !== null && rng.between(0, oneIn) < 1 ? rng : null;
  }

  #arm(node: SimNode, rng: Prng, later: number): void {
    const downMs = rng.between(0, this.sim.config.electionMs);
    arm(this.cluster, node, { pattern: /./, later, how: rng.oneIn(3) ? "kill" : "crash", downMs });
  }
}

/**
 * Formats a disk call for pattern matching, such as `sync /data/member/db/manifest`. Appends ", tidying" while that
 * database is collecting garbage.
 */
export function describeCall(node: SimNode, call: SimDiskCall, path: string): string {
  return `${call} ${path}${node.machine.databases.workAt(path) === "tidying" ? ", tidying" : ""}`;
}

/** Installs a crash point in the node's current process, and returns a function that removes it. */
function arm({ sim, serviceManager }: Cluster, node: SimNode, { pattern, later, how, downMs }: CrashPoint): () => void {
  const { process } = node;
  let left: number | null = null;
  const disarm = node.diskCalls.intercept((call, path) => {
    const text = describeCall(node, call, path);
    if (left === null && pattern.test(text)) left = later;
    if (left === null || left-- > 0 || sim.phase !== "faults") return null;
    disarm();
    sim.count(node.state === "opening" ? "startsCut" : "callsCut");
    sim.coverage.reach(`${how} of one that is ${node.state} at ${text.replace(/[0-9a-f]{6,}|\d+/g, "")}`);
    sim.trace.line(node.name, () => `crashes at the disk call: ${text}`);
    if (call === "writeDurably") {
      // Crash the process in the next simulated event. By then the written bytes are in the page cache, but the write
      // has not completed.
      process.deliver(() => serviceManager.end(node, how, downMs));
      return null;
    }
    const error = node.diskCalls.abortProcess();
    serviceManager.end(node, how, downMs);
    return error;
  });
  return disarm;
}
