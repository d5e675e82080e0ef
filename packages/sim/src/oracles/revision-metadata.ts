/**
 * Checks the metadata that members store for each revision (request type, time, user and address). Every revision that
 * a member retains must have the metadata from its Raft entry. The metadata of compacted revisions must be gone. A
 * database is checked when its member starts, after a snapshot replaces it, and at the end.
 *
 * A snapshot in etcd's format has no revision metadata. So each such snapshot allows one database to lack all metadata
 * up to some revision.
 */

import { RaftOp, RaftRequestView } from "@quorate/api";
import type { RevisionMetadata, Store } from "@quorate/mvcc";
import { type Entry, EntryType } from "@quorate/raft";
import { type Actor, Checker } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

const REQUESTS: ReadonlyMap<RaftOp, string> = new Map([
  [RaftOp.Put, "put"],
  [RaftOp.DeleteRange, "delete"],
  [RaftOp.Txn, "txn"],
  [RaftOp.LeaseRevoke, "lease-revoke"],
]);

export class RevisionMetadataRules extends Checker<Cluster> implements Actor {
  protected readonly oracle = "equal-state";
  readonly #checked = new Map<SimNode, Store>();
  /** The committed entries that some member has received for applying, by index. */
  readonly #entries = new Map<number, Entry>();
  /** Revisions up to this one were created by an earlier cluster. */
  readonly #firstRevision: number;
  /** Revisions up to this one were transferred in a snapshot without their metadata. */
  #exemptRevision = 0;
  #exemptionCount = 0;

  constructor(cluster: Cluster) {
    super(cluster);
    this.#firstRevision = cluster.ledger.revision;
  }

  applying(_node: SimNode, entry: Entry): void {
    if (entry.type === EntryType.Normal) this.#entries.set(entry.index, entry);
  }

  afterEvent(node: SimNode): void {
    const { store } = node.member.state;
    if (this.#checked.get(node) === store) return;
    this.#checked.set(node, store);
    this.#validate(node, false);
  }

  verify(): void {
    for (const node of this.cluster.runningNodes())
      this.#validate(node, node.member.state.store.pendingCompactions === 0);
  }

  #validate(node: SimNode, isCompacted: boolean): void {
    const { ledger, sim } = this.cluster;
    const { store, backend } = node.member.state;
    const made = [...ledger.changes()].filter(
      ({ revision }) => revision > this.#firstRevision && revision <= store.revision,
    );
    const live = new Set(ledger.keysAt(store.compactRevision).map(({ modRevision }) => modRevision));
    const stamps = new Map(
      backend.revisionMetadata.of(made.map(({ revision }) => revision)).map((it) => [it.revision, it]),
    );
    let isAnyKnown = false;
    let lastUnknown = 0;
    for (const { revision, index } of made) {
      const stamp = stamps.get(revision);
      const isKept = revision >= store.compactRevision || live.has(revision);
      if (stamp === undefined) {
        if (isKept && isAnyKnown) this.fail("a retained revision has its metadata", `${node.name} lacks ${revision}`);
        if (isKept) lastUnknown = revision;
        continue;
      }
      isAnyKnown = true;
      if (!isKept && isCompacted)
        this.fail("revision metadata is deleted with the revision's last record", `${node.name} still has ${revision}`);
      const entry = this.#entries.get(index);
      if (entry === undefined || textOf(stamp) === textIn(entry)) continue;
      this.fail("revision metadata matches its Raft entry", `${node.name} has ${textOf(stamp)} for ${textIn(entry)}`);
    }
    if (isAnyKnown) sim.count("stampsCompared");
    if (lastUnknown <= this.#exemptRevision) return;
    if (++this.#exemptionCount > (sim.counts.snapshotsAsBbolt ?? 0)) {
      this.fail("a retained revision has its metadata", `${node.name} lacks all up to ${lastUnknown}`);
    }
    this.#exemptRevision = lastUnknown;
  }
}

function textOf({ request, timeMs, user, address }: RevisionMetadata): string {
  return `${request} at ${timeMs} by "${user}" from "${address}"`;
}

function textIn({ data }: Entry): string {
  const view = new RaftRequestView();
  view.decode(data, 0, data.length);
  const address = Buffer.from(data.subarray(view.addressStart, view.addressEnd)).toString();
  if (address === "") return `lease-expiry at ${view.timeMs} by "" from ""`;
  return `${REQUESTS.get(view.op)} at ${view.timeMs} by "${view.username()}" from "${address}"`;
}
