/**
 * Counts acknowledged and lost writes against the oracles' revision ledger. A write is acknowledged when a member sends
 * its response. It is lost if a later leader's database does not hold that revision as the ledger has recorded it.
 */
import type { ResponseOp } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import { index, Role } from "@quorate/raft";
import type { RpcHooks } from "@quorate/rpc";
import { Checker } from "../../../packages/sim/src/actor.ts";
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import type { SimNode } from "../../../packages/sim/src/cluster/node.ts";
import { historyOf } from "../../../packages/sim/src/oracles/equal-state.ts";
import { FIRST_REVISION, isSameEvent, isSameList } from "../../../packages/sim/src/oracles/revision-ledger.ts";

export class WriteCounter extends Checker<Cluster> implements RpcHooks {
  protected readonly oracle = "nothing-lost";
  /** The revisions of the acknowledged writes. */
  readonly acknowledged: number[] = [];
  lostCount: number | null = 0;
  /** `dueCount` writes were acknowledged before the leader's election. It is null once they are checked. */
  readonly #leaders = new Map<SimNode, { readonly term: number; dueCount: number | null }>();

  messageSent(path: string, sizeBytes: number, _call: unknown, buffer?: Uint8Array, start = 0): void {
    const revision = buffer && writtenRevisionOf(path, buffer.subarray(start, start + sizeBytes));
    if (revision !== undefined) this.acknowledged.push(revision);
  }

  afterEvent(node: SimNode): void {
    const { role, term } = node.raft;
    if (role !== Role.Leader) return;
    if (this.#leaders.get(node)?.term !== term) this.#leaders.set(node, { term, dueCount: this.acknowledged.length });
    const leader = this.#leaders.get(node)!;
    if (leader.dueCount === null || !hasAppliedOwnTerm(node)) return;
    const history = historyOf(node.member.state.store, FIRST_REVISION);
    const lost = this.acknowledged.slice(0, leader.dueCount).filter((revision) => {
      const change = this.cluster.ledger.change(revision);
      return change === undefined || !isSameList(history.get(revision) ?? [], change.events, isSameEvent);
    });
    leader.dueCount = null;
    this.lostCount = lost.length;
    if (lost.length === 0 || !this.cluster.isChecked) return;
    this.fail("a leader has every acknowledged write", `${node.name} lacks revision ${lost[0]}`);
  }

  ended(node: SimNode): void {
    this.#leaders.delete(node);
  }
}

/** A leader that has applied an entry of its own term has applied everything that earlier leaders committed. */
function hasAppliedOwnTerm({ machine, member, raft }: SimNode): boolean {
  return machine.resources.logStorage.term(index(member.state.backend.appliedIndex)) === raft.term;
}

/** Returns the revision that a response acknowledges, or undefined if its call has changed no key. */
function writtenRevisionOf(path: string, bytes: Uint8Array): number | undefined {
  const { put, deleteRange, txn } = methods;
  if (path === put.path) return put.response.decode(bytes).header?.revision;
  if (path === deleteRange.path) {
    const { deleted, header } = deleteRange.response.decode(bytes);
    return deleted > 0 ? header?.revision : undefined;
  }
  if (path !== txn.path) return undefined;
  const { responses, header } = txn.response.decode(bytes);
  return responses.some(isWrite) ? header?.revision : undefined;
}

function isWrite({ responsePut, responseDeleteRange, responseTxn }: ResponseOp): boolean {
  return (
    responsePut !== undefined ||
    (responseDeleteRange?.deleted ?? 0) > 0 ||
    responseTxn?.responses.some(isWrite) === true
  );
}
