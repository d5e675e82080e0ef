/**
 * Checks that members report corruption only where it was injected, and that a corrupt database is repaired after the
 * faults heal.
 */

import { isDatabaseCorruption, MemberHalted } from "@quorate/member";
import { StorageCorruptError, StorageFailedError } from "@quorate/mvcc";
import { type Actor, beforeEachCall, Checker, type PendingCondition } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { hasCorruptDatabase, type SimNode } from "../cluster/node.ts";

export class RepairRules extends Checker<Cluster> implements Actor {
  protected readonly oracle = "nothing-lost";

  opening(node: SimNode): void {
    this.cluster.serviceManager.allowFailure(node, (error) => this.#isCausedByCorruption(node, error));
  }

  started(node: SimNode): void {
    const { corruption: damage } = node.member.state;
    // Another hook may already have read the database and detected corruption.
    if (damage.text !== null) this.#expectCorruption(node, damage.text);
    // The member may report a corrupt manifest (the database's journal of commits) after the corrupt file is gone. This
    // happens if the disk fails while the manifest is being replaced.
    let hasRenewed = false;
    beforeEachCall(damage, "found", (error) => {
      const { sim } = this.cluster;
      if (damage.text === null) {
        if (!hasRenewed || !error.path.endsWith("/manifest")) this.#expectCorruption(node, error.message);
        sim.trace.line(node.name, () => `detects corruption: ${error.message}`);
        sim.count("damagesFound");
        sim.coverage.reach("damage is found");
      }
    });
    const { databases } = node.machine;
    node.diskCalls.watch((call, path) => {
      // Watch for a replacement of the manifest (the database's journal of commits). Apart from the database writer's
      // routine rewrites, the manifest is replaced only if it is unreadable.
      if (call !== "rename" || path !== `${databases.directoryOf(node.machine.storage)}/manifest.new`) return;
      if (databases.workAt(path) !== null) return;
      this.#expectCorruption(node, "rewrites its manifest");
      hasRenewed = true;
      this.sim.count("manifestsRenewed");
    });
  }

  /**
   * Scans the corrupted databases, as an operator's hash check would, so that their members detect the corruption. Then
   * waits for the repairs.
   */
  pendingForService(): PendingCondition | null {
    for (const node of this.cluster.runningMembers().filter(hasCorruptDatabase)) {
      try {
        node.machine.storage.scanRecords(0, 0, { visit: () => true });
      } catch (error) {
        if (!(error instanceof StorageCorruptError)) throw error;
      }
    }
    return this.pendingForQuiescence();
  }

  pendingForQuiescence(): PendingCondition | null {
    const damaged = this.cluster.runningMembers().find((node) => node.member.state.corruption.text !== null);
    if (damaged === undefined) return null;
    const detail = `${damaged.name}: ${damaged.member.state.corruption.text}`;
    return this.pending("a corrupt database is repaired after the faults heal", detail, "liveness");
  }

  #expectCorruption(node: SimNode, detail: string): void {
    if (hasCorruptDatabase(node)) return;
    this.fail("a database is corrupt only if corruption was injected", `${node.name}: ${detail}`);
  }

  /** True if injected corruption explains the member's failure with this error. */
  #isCausedByCorruption(node: SimNode, error: unknown): boolean {
    if (!hasCorruptDatabase(node)) return false;
    if (node.state === "opening" ? isDatabaseCorruption(error) : error instanceof MemberHalted) {
      this.sim.count(node.state === "opening" ? "startsRefusedForRot" : "halts");
      return true;
    }
    // A commit that removes a compacted record must read that record, and fails if it is corrupt.
    return error instanceof StorageFailedError && /is damaged/.test(error.message);
  }
}
