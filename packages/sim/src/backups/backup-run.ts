/**
 * A backup run ("b42") tests which files the commands choose. Up to three clusters write backups, in rounds:
 *
 *   perhaps an incident ──▶ each cluster writes and stores ──▶ perhaps a command, whose results the oracle checks
 */
import type { Prng } from "../engine/prng.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { CatalogOracle } from "./catalog-oracle.ts";
import { drawCommand } from "./command.ts";
import { emptyImage, INCIDENTS } from "./incidents.ts";
import { Installation } from "./installation.ts";
import { ROUND_MS, World } from "./world.ts";

/** A search shares its work by events, and a round costs about as much as this many in other runs. */
const EVENTS_PER_ROUND = 100;

export class BackupRun {
  events = 0;
  readonly servedAfterMs = 0;
  readonly #world: World;
  readonly #installations: Installation[];
  readonly #incidents: readonly string[];

  constructor(sim: SimRun) {
    this.#world = new World(sim);
    this.#installations = [new Installation(this.#world, "a", emptyImage(), this.#world.features.hasOldRelease)];
    this.#incidents = Object.keys(INCIDENTS).filter((name) => sim.prngs.parameter(name, [true, false, false]));
  }

  describe(): string {
    return `${JSON.stringify(this.#world.features)}, incidents [${this.#incidents}]`;
  }

  async run(forMs: number): Promise<void> {
    const { time, verdict, trace } = this.#world.sim;
    try {
      for (let untilMs = ROUND_MS; untilMs <= forMs; untilMs += ROUND_MS) {
        time.after(ROUND_MS, () => {});
        while (time.nowMs < untilMs) time.step();
        await this.#round();
      }
    } catch (error) {
      verdict.violate("no-failure", "nothing is thrown", `${error}`, { cause: error });
      trace.line("", () => `VIOLATION of ${verdict.violation?.message}`);
    }
  }

  async #round(): Promise<void> {
    const { sim } = this.#world;
    this.events += EVENTS_PER_ROUND;

    const incidentRng = sim.step("incidents");
    if (incidentRng?.oneIn(sim.prngs.parameter("rounds per incident", [1, 2, 4]))) this.#injectIncident(incidentRng);

    for (const installation of this.#installations) {
      const rng = sim.step(installation.name);
      if (rng === null) continue;

      installation.work(rng);
      if (rng.oneIn(5)) installation.images.push(installation.image());
    }

    const commandRng = sim.step("commands");
    if (commandRng?.oneIn(2)) await this.#runCommand(commandRng);
  }

  #injectIncident(rng: Prng): void {
    const name = rng.pickIfAny(this.#incidents);
    if (name === null) return;

    const world = this.#world;
    const installation = rng.pick(this.#installations);
    const machine = rng.pick(installation.machines);
    world.sim.count(name);
    world.sim.trace.line(machine.name, () => name);
    INCIDENTS[name]!({ world, rng, installations: this.#installations, installation, machine });
  }

  async #runCommand(rng: Prng): Promise<void> {
    const command = drawCommand(this.#world, rng.pick(this.#installations), rng);
    if (command === null) return;
    // The commands read the files of 1.2.0, but talk to no member that runs it.
    if (command.site === "running" && command.machine.hasOldRelease) return;

    const { trace } = this.#world.sim;
    const { machine, site, moment, name, isUnreadable, catalog } = command;
    trace.line(
      machine.name,
      () => `command ${JSON.stringify({ site, moment, name, isUnreadable, silent: catalog.cluster?.silent })}`,
    );
    trace.detail(machine.name, () => JSON.stringify(catalog.cluster));
    await new CatalogOracle(this.#world, command).check(rng);
  }
}
