/** The faults between and during the incidents of a life-cycle run. Each seed enables some. They hit members and observers alike. */
import type { Actor } from "../actor.ts";
import type { Prng } from "../engine/prng.ts";
import { LINK_EVERY_MS, type PkiCluster } from "../pki/pki-cluster.ts";
import type { Host } from "../pki/pki-process.ts";

const DAY_MS = 24 * 60 * 60_000;
const CA_FAULTS = ["crashPointsSet", "registriesLost", "registryDisksFull"];

export class RandomFaults implements Actor {
  /** True during an incident. It may lose a disk or use a join token, so no registry is lost and no clock is set. */
  isIncident = false;
  /** A machine that no fault hits or partitions. */
  spared: Host["id"] | null = null;
  readonly #cluster: PkiCluster;
  /** The functions that end the faults in progress. */
  readonly #undos = new Set<() => void>();
  readonly #pauseCounts = { all: 0, losses: 0 };
  /** Each injects a fault, and returns false if it cannot. The names are those of the event counters. */
  readonly #faults: Readonly<Record<string, (host: Host, rng: Prng) => boolean>> = {
    pkiCrashes: (host, rng) => this.#end(host, rng, rng.between(0, 1500)),
    longSleeps: (host, rng) => this.#end(host, rng, rng.between(4000, 15_000)),
    crashPointsSet: (host, rng) => this.#crashAtWrite(host, rng),
    pkiPowerFailures: (_host, rng) =>
      this.#targets.map((each) => this.#end(each, rng, rng.between(0, 2000))).includes(true),
    pkiPartitions: (host, rng) => this.#partition(host, rng),
    pkiSuspensions: (host, rng) => this.#suspend(host, rng),
    registriesLost: (host, rng) => this.#loseRegistry(host, rng),
    registryDisksFull: (host, rng) => this.#fillDisk(host, rng),
    wrongClocks: (host, rng) => this.#setClock(host, rng),
  };

  constructor(cluster: PkiCluster) {
    const { sim } = cluster;
    this.#cluster = cluster;
    const { features } = sim.config;
    if (!features.has("randomFaults")) this.#pauseCounts.all++;
    cluster.deployment.pauseFaults = () => this.pause("all");
    const enabled = Object.entries(this.#faults).filter(
      ([name]) => (features.has("ca") || !CA_FAULTS.includes(name)) && sim.prngs.parameter(name, [true, true, false]),
    );
    sim.every("faults", sim.prngs.parameter("PKI faults every", [400, 1000, 2500]), (rng) => {
      const [name, inject] = rng.pickIfAny(enabled) ?? [];
      const host = this.#isActive ? rng.pickIfAny(this.#targets) : null;
      if (host === null || !inject?.(host, rng)) return;
      for (const counter of [name!, "faultsInjected"]) sim.count(counter);
      if (this.isIncident) sim.count("faultsInIncidents");
    });
  }

  get #isActive(): boolean {
    return this.#cluster.sim.phase === "faults" && this.#pauseCounts.all === 0;
  }

  get #targets(): Host[] {
    return this.#cluster.hosts.filter(({ id }) => id !== this.spared);
  }

  /** Injects no faults, or no losses of a registry, until the returned function is called. "all" ends those in progress. */
  pause(which: "all" | "losses"): () => void {
    this.#pauseCounts[which]++;
    if (which === "all") this.heal();
    return () => void this.#pauseCounts[which]--;
  }

  /** True unless a member's registry is lost, in which case losing another could lose an acknowledged revocation. */
  mayLoseDisk(): boolean {
    return (
      this.#pauseCounts.losses === 0 && this.#cluster.members.every(({ files }) => files.registry.load().loss === null)
    );
  }

  /**
   * Call when a revocation is acknowledged although some voters lack it. Sometimes all `holders` then lose power, and the
   * only one that returns soon, if any does, has lost its registry. The other members start at once.
   */
  strikeHolders(holders: readonly Host[], rng: Prng): void {
    const { sim, members } = this.#cluster;
    const others = members.filter((each) => !holders.includes(each));
    if (others.length === 0 || !this.#isActive || this.isIncident || rng.oneIn(2)) return;
    sim.count("holdersStruck");
    const victim = rng.pickIfAny(members.filter((each) => holders.includes(each)));
    if (victim !== null && this.#loseRegistry(victim, rng)) sim.count("registriesLost");
    for (const each of holders) this.#end(each, rng, rng.between(3000, 7000));
    for (const undo of this.#undos) undo();
    for (const { machine } of others) machine.powerOn();
  }

  /** Call when a voter has begun a rotation. Sometimes partitions it before the others have the new key. */
  strikeInitiator(host: Host): void {
    const { sim } = this.#cluster;
    const rng = this.#isActive ? sim.step("initiators") : null;
    if (rng?.oneIn(3) === true && this.#partition(host, rng)) sim.count("initiatorsCutOff");
  }

  heal(): void {
    const { hosts, observers, deployment } = this.#cluster;
    for (const undo of this.#undos) undo();
    for (const { files } of hosts) files.crashPoint = null;
    for (const each of observers) each.start();
    deployment.serviceManager.heal();
  }

  #undoAfter(ms: number, undo: () => void): true {
    const once = (): void => void (this.#undos.delete(once) && undo());
    this.#undos.add(once);
    this.#cluster.sim.time.after(ms, once);
    return true;
  }

  #end(host: Host, rng: Prng, downMs: number): boolean {
    if (host.process === null) return false;
    host.end(rng.pick(["crash", "crash", "kill"] as const), downMs);
    return true;
  }

  #crashAtWrite(host: Host, rng: Prng): boolean {
    const { sim } = this.#cluster;
    const crash = (call: string): void => {
      sim.trace.line(host.name, () => `is about to ${call}`);
      sim.coverage.reach(`a process ends before it can ${call}`);
      if (this.#end(host, rng, rng.between(0, rng.pick([500, 5000])))) sim.count("authorityWritesCut");
    };
    host.files.crashPoint = { callsLeft: rng.below(rng.pick([8, 40])), crash };
    return true;
  }

  /** Partitions some hosts from all others, or from only one. */
  #partition(host: Host, rng: Prng): boolean {
    const cluster = this.#cluster;
    const { sim, deployment } = cluster;
    const hosts = this.#targets;
    const side = hosts.filter((each) => each === host || rng.oneIn(4));
    const rest = hosts.filter((each) => !side.includes(each));
    const others = rng.oneIn(4) ? rest.slice(0, 1) : rest;
    const text = (): string => [side, others].map((some) => some.map(({ name }) => name).join(" ")).join(" | ");
    sim.trace.line("", () => `PARTITION ${text()}`);
    const { network } = deployment;
    const cuts = side.flatMap((a) => others.flatMap((b) => [network.cut(a.id, b.id), network.cut(b.id, a.id)]));
    cluster.updateLinks();
    return this.#undoAfter(rng.between(2 * LINK_EVERY_MS, rng.pick([1500, 8000])), () => {
      sim.trace.line("", () => `HEALS ${text()}`);
      deployment.healedMs = sim.time.nowMs;
      for (const undo of cuts) undo();
    });
  }

  #suspend({ name, process }: Host, rng: Prng): boolean {
    const { trace, time } = this.#cluster.sim;
    if (process === null || process.isSuspended) return false;
    trace.line(name, () => "IS SUSPENDED");
    process.suspend(rng.oneIn(2));
    this.#cluster.updateLinks();
    return this.#undoAfter(rng.between(2 * LINK_EVERY_MS, 8000), () => {
      trace.line(name, () => "RESUMES");
      this.#cluster.deployment.healedMs = time.nowMs;
      process.resume();
    });
  }

  #loseRegistry(host: Host, rng: Prng): boolean {
    const { members, sim } = this.#cluster;
    // The operator of a sole voter has to restore its registry by hand.
    const isRecoverable = members.filter(({ running }) => running?.isVoter).length > 1;
    if (!isRecoverable || this.isIncident || !this.mayLoseDisk() || this.#hasLastCopy(host)) return false;
    if (!this.#end(host, rng, rng.between(1, 2000))) return false;
    sim.trace.line(host.name, () => "LOSES ITS REGISTRY");
    return host.files.loseRegistry(rng);
  }

  /**
   * True if no other member has stored the rotation to the CA that issues on this member, as after the removal of the only
   * other voter that took part. No protocol survives the loss of the last copy (decision 0016).
   */
  #hasLastCopy(host: Host): boolean {
    const { issuer } = host.files.view;
    const holders = this.#cluster.members.filter(
      ({ files }) => files.registry.load().registry.rotation?.rotations[issuer],
    );
    return holders.length === 1 && holders[0] === host;
  }

  #fillDisk({ name, files }: Host, rng: Prng): boolean {
    if (files.isFull) return false;
    this.#cluster.sim.trace.line(name, () => "HAS A FULL DISK");
    files.isFull = true;
    return this.#undoAfter(rng.between(500, 5000), () => {
      files.isFull = false;
    });
  }

  #setClock(host: Host, rng: Prng): boolean {
    const clock = this.#cluster.members.find((each) => each === host)?.machine.node.clock;
    if (clock === undefined || this.isIncident) return false;
    clock.wallAheadMs = rng.between(-400, 400) * DAY_MS;
    this.#cluster.sim.trace.line(
      host.name,
      () => `HAS A CLOCK THAT IS ${Math.round(clock.wallAheadMs / DAY_MS)} DAYS AHEAD`,
    );
    return true;
  }
}
