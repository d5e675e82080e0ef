/**
 * A client that compacts regardless of readers and watchers, defragments, and compares the members' KV hashes. It
 * validates the responses.
 */

import { ERRORS } from "@quorate/api";
import { Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { KvOperationGenerator } from "./kv-operation-generator.ts";

const NAME = "upkeep";
const TIMEOUT_MS = 4000;

export class MaintenanceClient extends Checker<Cluster> {
  protected readonly oracle = "strict-serializability";
  /**
   * The first KV hash that any member returned, against which later hashes are compared. The map key has three parts:
   * the number of disaster recoveries so far, the hashed revision and the compacted revision.
   */
  readonly #hashes = new Map<string, { hash: number; name: string }>();
  /** The newest revision that deletes a key. A compaction at that revision must keep the tombstone. */
  #lastDelete = 1;

  constructor(cluster: Cluster) {
    super(cluster);
    cluster.ledger.onChange(({ revision, events }) => {
      if (events.some(({ state }) => state === null)) this.#lastDelete = revision;
    });
  }

  /**
   * Checks that a member which resumes a compaction after a restart returns the same hash as the other members, or no
   * hash.
   */
  started(node: SimNode): void {
    const { sim, ledger } = this.cluster;
    const { pendingCompactions, compactRevision } = node.member.state.store;
    if (pendingCompactions === 0) return;
    const isAtDelete = ledger.change(compactRevision)?.events.some(({ state }) => state === null) === true;
    sim.coverage.reach(`a start within a compaction${isAtDelete ? " at a delete" : ""}`);
    sim.count("compactionsResumed");
    node.process.after(sim.config.electionMs, () => {
      if (sim.phase === "stopped" || sim.step("rehash") === null) return;
      for (const each of this.cluster.runningNodes()) this.#hash(each, compactRevision);
    });
  }

  trigger(node: SimNode, name: string): void {
    if (name !== "database commits" || node.state !== "up" || node.member.state.store.pendingCompactions === 0) return;
    this.cluster.trigger(node, "part of a compaction commits");
  }

  step(rng: Prng, generator: KvOperationGenerator): void {
    const served = this.cluster.runningNodes();
    const at = rng.pickIfAny(served);
    if (at === null) return;
    const revision = rng.pick([generator.revision(), this.cluster.ledger.revision, this.#lastDelete]);
    if (rng.oneIn(8)) this.#defragment(at);
    else if (rng.oneIn(6)) for (const node of served) this.#hash(node, revision);
    else this.#compact(at, revision, rng.oneIn(3));
  }

  /** Compares the hashes of a revision before and after a compaction at that revision. */
  hashAroundCompaction(at: SimNode, revision: number): void {
    this.#hash(at, revision);
    this.#compact(at, revision, true, () => {
      for (const node of this.cluster.runningNodes()) this.#hash(node, revision);
    });
  }

  #defragment(at: SimNode): void {
    const { sim, calls } = this.cluster;
    sim.trace.line(NAME, () => `defragments ${at.name}`);
    calls.send(at, "Defragment", {}, TIMEOUT_MS, ({ response }) => {
      if (response !== null) sim.count("defragmentations");
    });
  }

  #compact(at: SimNode, revision: number, physical: boolean, done?: () => void): void {
    const { sim, calls, ledger } = this.cluster;
    const { era, revision: newest, compactRevision: compacted } = ledger;
    sim.trace.line(NAME, () => `compacts revision ${revision} through ${at.name}${physical ? ", physically" : ""}`);
    const request = { revision, physical };
    calls.send(at, "Compact", request, TIMEOUT_MS, ({ response, error }) => {
      if (era !== ledger.era) return;
      const isCompacted = revision <= ledger.compactRevision;
      const isWrong =
        (response !== null && (revision <= compacted || !isCompacted)) ||
        (error?.message === ERRORS.Compacted.message && !isCompacted) ||
        (error?.message === ERRORS.FutureRevision.message && revision <= newest);
      if (response !== null) sim.count("compactions");
      if (response !== null && sim.phase !== "stopped") done?.();
      if (!isWrong) return;
      const detail = `${at.name} says ${error?.message ?? "done"} to ${revision}, asked with ${compacted} of ${newest} compacted`;
      this.fail("compaction responses match the history", detail);
    });
  }

  #hash(at: SimNode, revision: number): void {
    const { sim, calls, ledger } = this.cluster;
    const { era } = ledger;
    calls.send(at, "HashKV", { revision }, TIMEOUT_MS, ({ response }) => {
      if (response === null) return;
      const { hash, hashRevision, compactRevision } = response;
      const point = `revision ${hashRevision}, compacted at ${compactRevision}`;
      sim.trace.line(NAME, () => `response from ${at.name}: hash ${hash} of ${point}`);
      const first = this.#hashes.get(`${era} ${point}`);
      if (first === undefined) this.#hashes.set(`${era} ${point}`, { hash, name: at.name });
      else if (first.hash === hash) sim.count("hashesCompared");
      else {
        const detail = `${at.name} has ${hash} for ${point}, and ${first.name} had ${first.hash}`;
        this.fail("hashes of the same revisions are equal", detail, "equal-state");
      }
    });
  }
}
