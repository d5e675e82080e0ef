/** The types that all simulated disaster recovery methods share, and the check of the new cluster's initial state. */
import { RangeRequest } from "@quorate/api/messages";
import type { Actor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { Prng } from "../engine/prng.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { FIRST_REVISION } from "../oracles/revision-ledger.ts";
import type { Backup } from "./backups.ts";
import { differenceOfKeys, keysOf, leasesAndUsersOf } from "./snapshot-file.ts";

export interface Recovery {
  /** The destroyed cluster. Its faults are undone, and its actors start no more steps. */
  readonly old: Cluster;
  /** The run state of the new cluster. */
  readonly sim: SimRun;
  readonly rng: Prng;
  /** Returns the old cluster's newest revision whose entry is in this member's durable log or database. */
  revisionHeldBy(node: SimNode): number;
}

export interface Recovered {
  /** The new cluster. Its disks and its reference history of keys are prepared, and no member has been started. */
  readonly next: Cluster;
  /** Additional actors for the new cluster. */
  readonly actors: readonly Actor[];
}

export type RecoveryMethod = (recovery: Recovery) => Promise<Recovered>;

const TIMEOUT_MS = 1000;

/** Checks the initial state of a cluster that was restored from a snapshot. */
export class InitialStateOracle implements Actor {
  readonly #next: Cluster;
  readonly #source: Backup;
  readonly #memberIds: string;
  readonly #firstRevision: number;
  /** The newest revision that a client of the old cluster may have seen. */
  readonly #seenRevision: number;
  readonly #isBumped: boolean;
  readonly #unchecked: Set<SimNode>;

  /**
   * Creates the checker for the new cluster `next`, which was built from the snapshot `source`. Continues the
   * simulator's record of the expected keys at each revision from there.
   */
  constructor({ old }: Recovery, next: Cluster, source: Backup, bumpRevision: number) {
    const { revision } = source;
    const { ledger, sim } = next;
    this.#next = next;
    this.#source = source;
    this.#memberIds = sorted(next.nodes.map(({ id }) => id));
    this.#seenRevision = old.ledger.revision;
    this.#isBumped = bumpRevision > 0;
    this.#unchecked = new Set(next.live());
    // As in etcd, the revision bump is added to the revision of the last record. A store that was never written to has
    // no record, so the bump is added to 0.
    this.#firstRevision = (this.#isBumped && revision === FIRST_REVISION ? 0 : revision) + bumpRevision;
    const compactRevision = this.#isBumped ? this.#firstRevision : source.compactRevision;
    ledger.continueFrom(old.ledger, { revision, compactRevision, raisedTo: this.#firstRevision });
    next.listen(this);
    if (this.#isBumped) sim.every("oldclient", 4 * sim.config.electionMs, (rng) => this.#readOldRevision(rng));
  }

  started(node: SimNode): void {
    if (!this.#unchecked.delete(node)) return;
    const { sim, ledger } = this.#next;
    const { store, backend, membership, confState } = node.member.state;
    const listed = sorted(membership.members().map(({ id }) => id));
    if (listed !== this.#memberIds || sorted(confState.voters) !== this.#memberIds) {
      const detail = `${node.name} lists ${listed}, expected ${this.#memberIds}`;
      throw sim.verdict.violate("one-cluster", "no old member is in a new cluster", detail);
    }
    if (this.#isBumped && store.revision <= this.#seenRevision) {
      const detail = `${node.name} is at ${store.revision}, and clients saw ${this.#seenRevision}`;
      throw sim.verdict.violate("one-cluster", "after a bump revisions are above all that clients have seen", detail);
    }
    const leasesAndUsers = leasesAndUsersOf(backend.storage);
    const difference =
      differenceOfKeys(keysOf(store), ledger.keysAt(this.#firstRevision)) ??
      (store.revision === this.#firstRevision
        ? null
        : `is at revision ${store.revision}, not ${this.#firstRevision}`) ??
      (leasesAndUsers === this.#source.leasesAndUsers
        ? null
        : `has ${leasesAndUsers} for ${this.#source.leasesAndUsers}`);
    if (difference === null) return;
    const rule = "a new cluster begins with exactly the keys, leases and users of its source";
    throw sim.verdict.violate("nothing-lost", rule, `${node.name} ${difference}`);
  }

  /**
   * Reads at the old cluster's last revision, as one of its clients would. After a revision bump that read must fail.
   */
  #readOldRevision(rng: Prng): void {
    const { sim, calls } = this.#next;
    const node = rng.pickIfAny(this.#next.runningMembers());
    if (node === null) return;
    const request = { key: Buffer.from("k"), revision: this.#seenRevision, serializable: true };
    calls.call(node, "/etcdserverpb.KV/Range", RangeRequest, request, TIMEOUT_MS, ({ bytes, error }) => {
      if (error?.message.includes("compacted")) sim.count("oldRevisionsRefused");
      if (bytes === null) return;
      const detail = `${node.name} answers a read at revision ${request.revision}`;
      throw sim.verdict.violate("one-cluster", "after a bump no revision of the old cluster can be read", detail);
    });
  }
}

function sorted(ids: readonly bigint[]): string {
  return String(ids.map((id) => id.toString(16)).sort());
}

/** Cuts the machine's power, and keeps the service manager from restarting it. */
export function lose(cluster: Cluster, node: SimNode): void {
  cluster.sim.trace.line(node.name, () => "IS LOST");
  if (node.process.isEnded) node.disk.crash();
  else node.crash();
  node.retire();
}
