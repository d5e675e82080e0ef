/**
 * A simulated client that saves snapshots and checks them. A download that completes without an error must be intact:
 * its digest matches, and it has the keys and history of one revision. As in etcd, a member serves a snapshot from its
 * local state. The snapshot's revision is therefore at least the member's revision at the time of the request. It
 * includes every write that was acknowledged through that member.
 */
import { createHash } from "node:crypto";
import { SnapshotRequest, SnapshotResponse } from "@quorate/api/messages";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { EqualState } from "../oracles/equal-state.ts";
import { differenceFromLedger, leasesAndUsersOf, openSnapshot } from "./snapshot-file.ts";

export interface Backup {
  /** The database and its digest, as `snapshot save` writes them. */
  readonly file: Buffer;
  readonly revision: number;
  readonly compactRevision: number;
  /** See {@link leasesAndUsersOf}. */
  readonly leasesAndUsers: string;
}

const PATH = "/etcdserverpb.Maintenance/Snapshot";
const DIGEST_BYTES = 32;

export class Backups {
  /** The saved backups, oldest first. */
  readonly saved: Backup[] = [];
  readonly #cluster: Cluster;
  readonly #equalState: EqualState;

  constructor(cluster: Cluster, equalState: EqualState) {
    const { sim } = cluster;
    const { profile, electionMs } = sim.config;
    this.#cluster = cluster;
    this.#equalState = equalState;
    const isOften = profile === "recovery" || profile === "everything" || sim.config.features.has("backups");
    const timeouts = sim.prngs.parameter("backups every", isOften ? [1, 3] : [0, 0, 0, 0, 0, 8]);
    if (timeouts > 0) sim.every("backups", timeouts * electionMs, (rng) => this.#step(rng));
  }

  #step(rng: Prng): void {
    const { time, config } = this.#cluster.sim;
    const node = rng.pickIfAny(this.#cluster.operator.requests.reachable());
    if (node === null) return;
    this.#download(node, rng);
    // Sometimes start a second download, because concurrent downloads may share one snapshot file.
    if (rng.oneIn(3)) time.after(rng.between(0, 10 * config.machine.storageMs), () => this.#download(node, rng));
  }

  #download(node: SimNode, rng: Prng): void {
    const { sim, calls } = this.#cluster;
    const { process } = node;
    // Give most downloads no timeout, as most clients have none. oracles/resource-leaks.ts waits for such calls to
    // complete.
    const timeoutMs = rng.oneIn(6) ? rng.between(0, 5 * sim.config.machine.storageMs) : null;
    process.deliver(() => {
      if (node.state !== "up") return;
      const call = calls.newCall(node, PATH);
      const leastRevision = node.member.state.store.revision;
      call.onEnd = () => {
        const { code, message } = call.status!;
        if (code !== 0) return sim.trace.line("backup", () => `gets no snapshot from ${node.name}: ${message}`);
        const blobs = call.messages.map((each) => SnapshotResponse.decode(each, 0, each.length).blob);
        sim.time.after(0, () => this.#validate(node, Buffer.concat(blobs), leastRevision));
      };
      if (timeoutMs !== null) sim.time.after(timeoutMs, () => call.cancel("deadline"), process);
      node.machine.send(PATH, SnapshotRequest, {}, call);
      this.#cluster.trigger(node, "backup begins");
    });
  }

  #validate(node: SimNode, file: Buffer, leastRevision: number): void {
    const { sim, ledger } = this.#cluster;
    const broken = (rule: string, detail: string): Error =>
      sim.verdict.violate("nothing-lost", rule, `the snapshot from ${node.name}: ${detail}`);
    const digest = createHash("sha256").update(file.subarray(0, -DIGEST_BYTES)).digest();
    if (!digest.equals(file.subarray(-DIGEST_BYTES))) throw broken("a saved snapshot is intact", "its digest is wrong");
    const state = openSnapshot(file);
    const { store, backend } = state;
    const { revision, compactRevision } = store;
    sim.trace.line("backup", () => `has saved revision ${revision} from ${node.name}`);
    if (revision < leastRevision) {
      const detail = `it has revision ${revision} of ${leastRevision}`;
      throw broken("a saved snapshot has all that its member had applied when it was asked", detail);
    }
    const difference =
      revision > ledger.revision
        ? `nobody has made revision ${revision}`
        : differenceFromLedger(store, ledger, revision);
    if (difference !== null) throw broken("a saved snapshot has the keys and the history of one revision", difference);
    this.#equalState.compareSnapshot(node, state);
    sim.count("backupsSaved");
    sim.coverage.reach(revision < ledger.revision ? "a backup lacks the newest writes" : "a backup is saved");
    this.saved.push({ file, revision, compactRevision, leasesAndUsers: leasesAndUsersOf(backend.storage) });
  }
}
