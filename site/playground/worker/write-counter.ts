/**
 * Counts acknowledged and lost writes. A write is acknowledged when a member sends its response, and the oracles' model
 * then derives its events from the request. It is lost if the revision ledger or a later leader's database lacks them.
 * The ledger alone would not do: it records what the members have applied, even if they all have the same bug.
 */
import type { RequestOp, ResponseOp } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import { index, Role } from "@quorate/raft";
import type { RpcHooks } from "@quorate/rpc";
import { Checker } from "../../../packages/sim/src/actor.ts";
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import type { SimNode } from "../../../packages/sim/src/cluster/node.ts";
import { historyOf } from "../../../packages/sim/src/oracles/equal-state.ts";
import { Execution, type KvOperation } from "../../../packages/sim/src/oracles/kv-model.ts";
import {
  type Change,
  describeEvents,
  FIRST_REVISION,
  isSameEvent,
  isSameList,
  textOf,
} from "../../../packages/sim/src/oracles/revision-ledger.ts";

const { put, deleteRange, txn } = methods;
const WRITE_PATHS: readonly string[] = [put.path, deleteRange.path, txn.path];

export class WriteCounter extends Checker<Cluster> implements RpcHooks {
  protected readonly oracle = "nothing-lost";
  readonly acknowledged: Pick<Change, "revision" | "events">[] = [];
  lostCount: number | null = 0;
  /** The request of each call that may write, and the ledger's revision at its arrival. */
  readonly #requests = new WeakMap<object, { readonly bytes: Uint8Array; readonly revision: number }>();
  /** `dueCount` writes were acknowledged before the leader's election. It is null once they are checked. */
  readonly #leaders = new Map<SimNode, { readonly term: number; dueCount: number | null }>();

  messageReceived(path: string, sizeBytes: number, call: object, buffer: Uint8Array, start: number): void {
    if (!WRITE_PATHS.includes(path)) return;
    const bytes = Buffer.from(buffer.subarray(start, start + sizeBytes));
    this.#requests.set(call, { bytes, revision: this.cluster.ledger.revision });
  }

  messageSent(path: string, sizeBytes: number, call: object, buffer?: Uint8Array, start = 0): void {
    const request = this.#requests.get(call);
    if (request === undefined || buffer === undefined) return;
    const [asked, answer] = decodeCall(path, request.bytes, buffer.subarray(start, start + sizeBytes));
    const success = writesOf(asked, answer);
    if (success.length === 0) return;
    const { ledger } = this.cluster;
    const { header } = (answer.responsePut ?? answer.responseDeleteRange ?? answer.responseTxn)!;
    // A revision that is older than the request belongs to another write, even if that looks the same.
    const revision = Math.max(header!.revision, request.revision + 1);
    const before = { revision: revision - 1, compactRevision: ledger.compactRevision };
    const { events } = new Execution(ledger, { kind: "txn", compares: [], success, failure: [] }, before);
    this.acknowledged.push({ revision, events });
    if (isSameList(ledger.change(revision)?.events ?? [], events, isSameEvent)) return;
    const detail = `revision ${revision} is not ${describeEvents(events)}`;
    this.sim.verdict.violate(this.oracle, "an acknowledged write was applied", detail);
  }

  afterEvent(node: SimNode): void {
    const { role, term } = node.raft;
    if (role !== Role.Leader) return;
    if (this.#leaders.get(node)?.term !== term) this.#leaders.set(node, { term, dueCount: this.acknowledged.length });
    const leader = this.#leaders.get(node)!;
    if (leader.dueCount === null || !hasAppliedOwnTerm(node)) return;
    const history = historyOf(node.member.state.store, FIRST_REVISION);
    const lost = this.acknowledged
      .slice(0, leader.dueCount)
      .filter(({ revision, events }) => !isSameList(history.get(revision) ?? [], events, isSameEvent));
    leader.dueCount = null;
    this.lostCount = lost.length;
    if (lost.length === 0 || !this.cluster.isChecked) return;
    this.fail("a leader has every acknowledged write", `${node.name} lacks revision ${lost[0]!.revision}`);
  }

  ended(node: SimNode): void {
    this.#leaders.delete(node);
  }
}

/** A leader that has applied an entry of its own term has applied everything that earlier leaders committed. */
function hasAppliedOwnTerm({ machine, member, raft }: SimNode): boolean {
  return machine.resources.logStorage.term(index(member.state.backend.appliedIndex)) === raft.term;
}

function decodeCall(
  path: string,
  request: Uint8Array,
  response: Uint8Array,
): [Partial<RequestOp>, Partial<ResponseOp>] {
  if (path === put.path)
    return [{ requestPut: put.request.decode(request) }, { responsePut: put.response.decode(response) }];
  if (path === txn.path)
    return [{ requestTxn: txn.request.decode(request) }, { responseTxn: txn.response.decode(response) }];
  return [
    { requestDeleteRange: deleteRange.request.decode(request) },
    { responseDeleteRange: deleteRange.response.decode(response) },
  ];
}

/** Returns the operations of a request that have changed a key, according to its response. */
function writesOf(request: Partial<RequestOp>, response: Partial<ResponseOp>): KvOperation[] {
  const { requestPut, requestDeleteRange, requestTxn } = request;
  if (requestPut !== undefined) {
    const value = requestPut.ignoreValue ? null : textOf(requestPut.value);
    const lease = requestPut.ignoreLease ? null : requestPut.lease;
    return [{ kind: "put", key: textOf(requestPut.key), value, lease }];
  }
  if (requestDeleteRange !== undefined && response.responseDeleteRange!.deleted > 0) {
    return [{ kind: "delete", key: textOf(requestDeleteRange.key), end: textOf(requestDeleteRange.rangeEnd) }];
  }
  if (requestTxn === undefined) return [];
  const { succeeded, responses } = response.responseTxn!;
  return (succeeded ? requestTxn.success : requestTxn.failure).flatMap((each, at) => writesOf(each, responses[at]!));
}
