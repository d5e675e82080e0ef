/**
 * Checks that no acknowledged write is lost silently. Each write must be in the surviving cluster's history, or else in
 * a data directory that `cluster status` (packages/health) reports to the operator. There are two exceptions. The
 * operator who restores a backup accepts the loss of the writes that the backup lacks. And a write may be on no disk any
 * more, if the plan of a rescue has warned of a loss.
 */
import type { Finding } from "@quorate/health";
import { keysOf } from "../recovery/snapshot-file.ts";
import { readAllCopies, status, type UnmergedCopy, unmergedCopiesOf } from "./cluster-status.ts";
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";
import type { AcknowledgedWrite, Writers } from "./write-clients.ts";

export class SilentLossOracle {
  readonly #deployment: Deployment;
  readonly #writers: Writers;
  /** For each restore, the ID of the cluster that it replaced and the keys in its backup. */
  readonly #restores: { readonly clusterId: string; readonly keys: ReadonlySet<string> }[] = [];
  #isLossAnnounced = false;
  readonly #discarded = new Set<AcknowledgedWrite>();

  constructor(deployment: Deployment, writers: Writers) {
    this.#deployment = deployment;
    this.#writers = writers;
    // The cluster that a restore replaces may keep acknowledging writes until it learns of the restore and stops. The
    // restore discards those writes too.
    writers.onAcknowledged.push((write) => {
      const isDiscarded = this.#restores.some(
        ({ clusterId, keys }) => clusterId === write.server.clusterId && !keys.has(write.key),
      );
      if (isDiscarded) this.#discarded.add(write);
    });
  }

  /** Records that a backup with these keys replaces this cluster. */
  declareRestore(clusterId: string, keys: ReadonlySet<string>): void {
    this.#restores.push({ clusterId, keys });
    for (const write of this.#writers.acknowledged) if (!keys.has(write.key)) this.#discarded.add(write);
  }

  /** Records what the plan of a rescue has said would be lost. */
  declareRescue(losses: readonly string[]): void {
    this.#isLossAnnounced ||= !losses.some((text) => text.includes("no acknowledged write is missing"));
  }

  /**
   * Checks that no acknowledged write was lost silently. Call when `survivors` serve one cluster and all other machines
   * have stopped serving. Resolves with the data directories in which `cluster status` reports writes that the cluster
   * lacks. Rejects with a Violation if a write is lost.
   */
  async validate(survivors: readonly Machine[]): Promise<UnmergedCopy[]> {
    const deployment = this.#deployment;
    const { sim } = deployment;
    const due = this.#writers.acknowledged.filter((write) => !this.#discarded.has(write));
    // Write once more, because a member that has just acknowledged a write has applied all earlier writes.
    const { node } = await this.#writers.writeUntilAcknowledged(survivors);
    const surviving = new Set(keysOf(node.member.state.store).map(({ key }) => key));
    const findings = status(deployment, node.member);
    const unmergedCopies = await unmergedCopiesOf(deployment, findings);
    const missing = due.filter(({ key }) => !surviving.has(key));
    let lost = missing.filter(({ key }) => !unmergedCopies.some(({ keys }) => keys.has(key)));
    if (missing.length > lost.length) sim.count("writesHeldElsewhere", missing.length - lost.length);
    if (lost.length > 0 && this.#isLossAnnounced) {
      const machines = [...deployment.all, ...deployment.observerMachines];
      const copies = (await Promise.all(machines.map((each) => readAllCopies(deployment, each)))).flat();
      for (const write of lost) if (!copies.some(({ keys }) => keys.has(write.key))) this.#discarded.add(write);
      lost = lost.filter((write) => !this.#discarded.has(write));
      sim.count("lossesAnnounced");
    }
    this.#isLossAnnounced = false;
    if (lost.length === 0) return unmergedCopies;
    const rule = "an acknowledged write is in the surviving history, or status names the member that holds it";
    throw sim.verdict.violate(
      "no-silent-loss",
      rule,
      `${describeLoss(lost)}; status says: ${describeFindings(findings)}`,
    );
  }
}

function describeLoss(lost: readonly AcknowledgedWrite[]): string {
  const { key, machine, server } = lost[0]!;
  return `${lost.length} are gone, first ${key}, which ${machine.name} has acknowledged in ${server.clusterId}`;
}

function describeFindings(findings: readonly Finding[]): string {
  return findings.map(({ title }) => title).join(" ") || "nothing";
}
