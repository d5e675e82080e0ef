/**
 * Notifies the lease and permission checkers of every request in the Raft log. They are notified when the first member
 * has applied the request, before any client can see its result. equal-state.ts checks that all other members reach the
 * same state. The notifications end with a restore, which voids the earlier guarantees about leases and users.
 */

import { type ErrorKind, type RaftOp, RaftRequestView } from "@quorate/api";
import type { MessageType } from "@quorate/api/messages";
import { type Entry, EntryType } from "@quorate/raft";
import { beforeEachCall, ClusterActor } from "../actor.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";

/** A request from the Raft log. The object is valid only until the listener returns. */
export interface AppliedRequest {
  readonly op: RaftOp;
  readonly index: number;
  /** The member that applied it first. */
  readonly node: SimNode;
  /** True if a leader proposed it for its own term, as it does a lease's expiry. */
  readonly isFromLeader: boolean;
  decode<Request extends object>(type: MessageType<Request>): Request;
}

export class AppliedRequests extends ClusterActor<Cluster> {
  /** The listeners for the requests that took effect. */
  readonly onApplied: ((request: AppliedRequest) => void)[] = [];
  readonly onRejected: ((request: AppliedRequest, error: ErrorKind) => void)[] = [];
  /** The entries that some member has received for applying but none has applied yet, by index. */
  readonly #entries = new Map<number, Entry>();
  /** The IDs of the requests that leaders have proposed for their own terms. */
  readonly #leaderRequests = new Set<string>();
  readonly #view = new RaftRequestView();

  applying(_node: SimNode, entry: Entry, isFirst: boolean): void {
    if (isFirst && entry.type === EntryType.Normal && entry.data.length > 0) this.#entries.set(entry.index, entry);
  }

  started(node: SimNode): void {
    const { consensus, ids, proposals, state } = node.member;
    beforeEachCall(consensus, "propose", (proposal) => {
      if (proposal.leaderTerm !== null && "idLow" in proposal)
        this.#leaderRequests.add(`${ids.high} ${proposal.idLow}`);
    });
    beforeEachCall(proposals, "entryApplied", (_idHigh, _idLow, outcome) => {
      const entry = this.#entries.get(state.backend.appliedIndex);
      if (entry !== undefined) this.#entries.delete(entry.index);
      if (entry !== undefined && this.cluster.ledger.era === 0) this.#notify(node, entry, outcome.error);
    });
  }

  #notify(node: SimNode, { index, data }: Entry, error: ErrorKind | null): void {
    const view = this.#view;
    view.decode(data, 0, data.length);
    const request: AppliedRequest = {
      op: view.op,
      index,
      node,
      isFromLeader: this.#leaderRequests.has(`${view.idHigh} ${view.idLow}`),
      decode: (type) => type.decode(data, view.start, view.end),
    };
    if (error === null) for (const listener of this.onApplied) listener(request);
    else for (const listener of this.onRejected) listener(request, error);
  }
}
