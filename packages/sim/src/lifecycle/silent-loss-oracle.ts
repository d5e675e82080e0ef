/**
 * Checks that no acknowledged write is lost silently. A key's state cannot show that, because later writes overwrite and
 * delete it. So each change that a write has made must be in the surviving cluster's history, which begins with that of
 * the copy from which it was recovered. Or else it must be in a data directory that `cluster status` reports, until
 * `cluster merge` has applied or listed that key. There are two exceptions. A restore discards what its backup lacks.
 * And a change may be on no disk any more, if the plan of a rescue has warned of a loss.
 */
import type { Member } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { Store } from "@quorate/mvcc";
import { Checker } from "../actor.ts";
import { differenceOfKeys, keysOf } from "../recovery/snapshot-file.ts";
import { type Copy, readAllCopies, status, type UnmergedCopy, unmergedCopiesOf } from "./cluster-status.ts";
import type { Deployment } from "./deployment.ts";
import { changesOf, type KeyChange, type MergeLine } from "./key-changes.ts";
import type { Machine } from "./machine.ts";
import type { Writers } from "./write-clients.ts";

export class SilentLossOracle extends Checker<Deployment> {
  protected readonly oracle = "no-silent-loss";
  /** True once a rescue or a forced start has warned that acknowledged writes may be lost. */
  isLossAnnounced = false;
  readonly #writers: Writers;
  /** The IDs of the acknowledged changes that the operator has not given up, and who has acknowledged each. */
  readonly #due = new Map<string, string>();
  /** For each recovered cluster, its first revision and the history of the copy from which it was built. */
  readonly #inherited = new Map<bigint, { readonly revision: number; readonly changes: readonly KeyChange[] }>();
  /** The clusters that a restore has replaced. They acknowledge writes until they learn of it. */
  readonly #restored: { readonly clusterId: string; readonly kept: ReadonlySet<string> }[] = [];

  constructor(deployment: Deployment, writers: Writers) {
    super(deployment);
    this.#writers = writers;
    writers.onAcknowledged.push(({ changes, machine, server }) => {
      const restores = this.#restored.filter(({ clusterId }) => clusterId === server.clusterId);
      for (const { id } of changes)
        if (restores.every(({ kept }) => kept.has(id))) this.#due.set(id, `${machine.name} in ${server.clusterId}`);
    });
  }

  declareRecovery(clusterId: bigint, revision: number, copy: Copy): void {
    this.#inherited.set(clusterId, { revision, changes: this.#historyOf(copy.store, copy.roster!) });
  }

  /** Records that a backup replaces this cluster. */
  declareRestore(clusterId: bigint, backup: Copy): void {
    const kept = this.#idsOf([backup]);
    this.#restored.push({ clusterId: idText(clusterId), kept });
    for (const id of this.#due.keys()) if (!kept.has(id)) this.#due.delete(id);
  }

  /** Checks the plan of a merge. From then on, the writes of the merge are due in place of those of the copy. */
  declareMerge(copy: Copy, { store, membership }: Member["state"], lines: readonly MergeLine[]): void {
    const [theirs, ours] = [this.#historyOf(copy.store, copy.roster!), this.#historyOf(store, membership)];
    const [theirIds, ourIds] = [theirs, ours].map((changes) => new Set(changes.map(({ id }) => id)));
    for (const { current, obstacle } of lines) {
      if (obstacle === null && current && this.#due.has(current.id) && !theirIds!.has(current.id))
        this.fail("a merge replaces no acknowledged write that the copy has not seen", current.id);
    }
    for (const { id, key } of theirs) {
      if (ourIds!.has(id) || !this.#due.delete(id)) continue;
      const [last, own] = [theirs.findLast((each) => each.key === key), ours.filter((each) => each.key === key)];
      const line = lines.find((each) => each.key === key);
      // If the cluster's key has had the copy's result since the fork, the copy's changes count as the earlier ones.
      const sinceFork = [undefined, ...own].slice(own.findLastIndex((each) => theirIds!.has(each.id)) + 1);
      if (line === undefined && !sinceFork.map(contentsOf).includes(contentsOf(last)))
        this.fail("a merge applies or lists every key that the copy has changed", last!.id);
      if (own.length === 0 && last!.state?.lease === 0n && line?.isApplied !== true)
        this.fail("a merge creates a key without a lease that the cluster has never had", last!.id);
    }
  }

  /**
   * Call when `survivors` serve one cluster, all other machines have stopped serving, and no fault is injected. Resolves
   * with the data directories in which `cluster status` reports writes that the cluster lacks.
   */
  async validate(survivors: readonly Machine[]): Promise<UnmergedCopy[]> {
    const deployment = this.cluster;
    const due = [...this.#due.keys()];
    // Write once more, because a member that has just acknowledged a write has applied all earlier writes.
    const { member } = (await this.#writers.writeUntilAcknowledged(survivors)).node;
    const surviving = new Set(this.#checkState(member.state).map(({ id }) => id));
    const findings = status(deployment, member);
    const unmergedCopies = await unmergedCopiesOf(deployment, findings);
    const [missing, reported] = [due.filter((id) => !surviving.has(id)), this.#idsOf(unmergedCopies)];
    const unreported = missing.filter((id) => !reported.has(id));
    if (missing.length > unreported.length) this.sim.count("writesHeldElsewhere", missing.length - unreported.length);
    if (unreported.length > 0 && this.isLossAnnounced) {
      const machines = [...deployment.all, ...deployment.observerMachines];
      const stored = this.#idsOf((await Promise.all(machines.map((each) => readAllCopies(deployment, each)))).flat());
      for (const id of unreported) if (!stored.has(id)) this.#due.delete(id);
      this.sim.count("lossesAnnounced");
    }
    this.isLossAnnounced = false;
    const lost = unreported.filter((id) => this.#due.has(id));
    if (lost.length === 0) return unmergedCopies;
    const says = findings.map(({ title }) => title).join(" ") || "nothing";
    const detail = `${lost.length} are gone, first ${lost[0]} by ${this.#due.get(lost[0]!)}; status says: ${says}`;
    this.fail("an acknowledged write is in the surviving history, or status names the member that holds it", detail);
  }

  /** Checks that the keys and leases are what the member's history has left, and returns that history. */
  #checkState({ store, membership, lessor }: Member["state"]): KeyChange[] {
    const history = this.#historyOf(store, membership);
    const left = [...new Map(history.map(({ key, state }) => [key, state])).values()].filter((each) => each !== null);
    const difference = differenceOfKeys(
      keysOf(store),
      left.sort((a, b) => (a.key < b.key ? -1 : 1)),
    );
    if (difference !== null) this.fail("a recovered cluster begins with the keys of its copy", difference);
    for (const { state, id } of history) {
      const isNeeded = state?.lease && (this.#writers.heldLeases.has(state.lease) || left.includes(state));
      if (isNeeded && lessor.timeToLive(state.lease) === null)
        this.fail("a lease lasts until it expires or is revoked, and no key outlasts it", id);
    }
    return history;
  }

  #historyOf(store: Store, { clusterId }: { readonly clusterId: bigint }): KeyChange[] {
    const inherited = this.#inherited.get(clusterId);
    // A member that joins a recovered cluster has none of its data at first.
    if (inherited === undefined || store.revision < inherited.revision) return changesOf(store);
    return [...inherited.changes, ...changesOf(store, inherited.revision)];
  }

  #idsOf(copies: readonly Copy[]): Set<string> {
    return new Set(copies.flatMap(({ store, roster }) => this.#historyOf(store, roster!).map(({ id }) => id)));
  }
}

function contentsOf(change: KeyChange | undefined): string | null {
  return change?.state ? `${change.state.value} ${change.state.lease}` : null;
}
