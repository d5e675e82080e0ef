/**
 * Infers from a member's disk calls what its WAL and storage engine are doing. The simulator uses each inferred
 * activity to time faults, and counts it as coverage for the coverage-guided search. Tests check the counts to confirm
 * that simulations reach rare cases, such as a rewritten file or a torn write to the manifest (the database's journal
 * of commits).
 */
import { SECTOR_BYTES, type SimDiskCall } from "@quorate/wal/testing";
import type { Actor } from "../actor.ts";
import type { ClusterView } from "./hooks.ts";
import type { SimNode } from "./node.ts";

export class DiskFaultTriggers implements Actor {
  readonly #cluster: ClusterView;

  constructor(cluster: ClusterView) {
    this.#cluster = cluster;
    cluster.listen(this);
  }

  opening(node: SimNode): void {
    const { sim } = this.#cluster;
    /**
     * The size of the manifest (the database's journal of commits) before startup truncated it to its last complete
     * record. 0 if no truncation is pending.
     */
    let uncutBytes = 0;
    node.diskCalls.watch((call, path, error) => {
      if (error !== null) return;
      if (call === "truncate" && path.endsWith("/manifest")) uncutBytes = node.disk.contents(path).length;
      else if (call === "sync" && uncutBytes > 0) {
        if (node.disk.contents(path).length < uncutBytes) sim.count("manifestsTorn");
        uncutBytes = 0;
      } else if (call === "open" || call === "rename") this.#fileNamed(node, call, path);
      else if (call === "remove" && node.machine.databases.workAt(path) !== null)
        this.#cluster.trigger(node, "file is deleted");
    });
  }

  started(node: SimNode): void {
    const { wal } = node.machine.resources;
    const save = wal.save.bind(wal);
    wal.save = (entries, ...rest) => {
      // A disk writes a single sector atomically, so only a longer WAL write can be torn.
      const sizeBytes = entries.reduce((sum, { data }) => sum + data.length, 0);
      if (sizeBytes > SECTOR_BYTES) this.#cluster.trigger(node, "long save begins");
      save(entries, ...rest);
    };
    const mark = wal.saveSnapshotMark.bind(wal);
    wal.saveSnapshotMark = (...all) => {
      this.#record(node, "marks", "mark is written");
      mark(...all);
    };
    const replace = wal.replaceWithSnapshot.bind(wal);
    wal.replaceWithSnapshot = (...all) => {
      this.#record(node, "installations", "snapshot is installed");
      replace(...all);
    };
    node.diskCalls.watch((call, path) => {
      if (call === "sync" && path.endsWith("/manifest")) this.#cluster.trigger(node, "database commits");
    });
  }

  /** Called when a file is created or renamed. */
  #fileNamed(node: SimNode, call: SimDiskCall, path: string): void {
    const isCollectingGarbage = node.machine.databases.workAt(path) === "tidying";
    if (path.endsWith(".rev")) {
      if (isCollectingGarbage) this.#record(node, "rewrites", "file is rewritten");
      else this.#cluster.sim.count("revisionFiles");
    } else if (path.endsWith(".broken")) this.#record(node, "logsTorn", "torn log is cut");
    else if (call !== "rename") return;
    else if (path.endsWith("/manifest.new") && isCollectingGarbage)
      this.#record(node, "manifestsReplaced", "manifest is replaced");
    else if (path.endsWith(".wal")) this.#record(node, "segmentsRecycled", "segment is recycled");
    else if (path.endsWith("/index.tmp")) this.#record(node, "checkpoints", "checkpoint is written");
    else if (path.endsWith("/mending")) this.#cluster.trigger(node, "whole database is fetched");
  }

  #record(node: SimNode, count: string, trigger: string): void {
    this.#cluster.sim.count(count);
    this.#cluster.sim.coverage.reach(trigger);
    this.#cluster.trigger(node, trigger);
  }
}
