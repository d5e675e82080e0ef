/** Keeps the key ranges of a transaction until its outcome is known, and lists those of the branch that ran. */
import type { RequestOp, TxnRequest } from "@quorate/api";
import type { TxnResult } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/platform";
import { hex } from "./audited-methods.ts";
import { LINE_BYTES_MAX, rangeFields } from "./json-fields.ts";
import type { ReadSelection } from "./read-selection.ts";

/** The limits on the operations in one line. Writes are listed first, so that reads cannot push them out. */
export const OPS_MAX = 512;
/** The rest of a line is left for the longest names of member, user and certificate, and the longest error. */
const OPS_BYTES_MAX = LINE_BYTES_MAX - 10_000;

/** One transaction of a nested request. */
interface Level {
  readonly compares: Step[];
  readonly success: Step[];
  readonly failure: Step[];
}

/**
 * An operation, with copies of its keys. Only the listed operations are formatted, because escaping all keys of a large
 * request would block the event loop, even for a caller who is then denied.
 */
interface Operation {
  readonly op: "compare" | "range" | "put" | "delete" | "none";
  readonly key: Uint8Array;
  readonly rangeEnd: Uint8Array;
  readonly lease: bigint;
}

type Step = Operation | Level;

function operationOf(op: Operation["op"], key: Uint8Array, rangeEnd: Uint8Array, lease = 0n): Operation {
  return { op, key: Buffer.from(key), rangeEnd: rangeEnd.length === 0 ? NO_BYTES : Buffer.from(rangeEnd), lease };
}

function textOf({ op, key, rangeEnd, lease }: Operation, branch: string): string {
  const keys = op === "none" ? "" : rangeFields(key, rangeEnd);
  return `{"op":"${op}"${keys}${lease === 0n ? "" : `,"lease":"${hex(lease)}"`}${branch}}`;
}

export class TxnSummary {
  /** True if any branch has a write. */
  hasWrite = false;
  /** True if any branch or comparison reads keys whose reads are recorded. */
  hasSelectedRead = false;
  readonly #root: Level = { compares: [], success: [], failure: [] };

  /** `txn` is borrowed until return. Nesting is handled without recursion, because it can be deeper than the stack. */
  constructor(txn: TxnRequest, reads: ReadSelection) {
    const levels: [TxnRequest, Level][] = [[txn, this.#root]];
    const read = (op: "compare" | "range", { key, rangeEnd }: { key: Uint8Array; rangeEnd: Uint8Array }): Step => {
      this.hasSelectedRead ||= reads.includes(key, rangeEnd);
      return operationOf(op, key, rangeEnd);
    };
    const stepOf = (op: RequestOp): Step => {
      if (op.kind === "range") return read("range", op.request);
      if (op.kind === "none") return operationOf("none", NO_BYTES, NO_BYTES);
      if (op.kind === "txn") {
        const level: Level = { compares: [], success: [], failure: [] };
        levels.push([op.request, level]);
        return level;
      }
      this.hasWrite = true;
      if (op.kind === "deleteRange") return operationOf("delete", op.request.key, op.request.rangeEnd);
      return operationOf("put", op.request.key, NO_BYTES, op.request.lease);
    };
    for (const [{ compare, success, failure }, level] of levels) {
      for (const each of compare) level.compares.push(read("compare", each));
      for (const each of success) level.success.push(stepOf(each));
      for (const each of failure) level.failure.push(stepOf(each));
    }
  }

  /**
   * Returns the JSON members that list the operations. With a `result`, they are those of the branches that ran.
   * Without one, both branches are listed, and each operation names its outermost branch.
   */
  text(result: TxnResult | null): string {
    const writes: [Operation, branch: string][] = [];
    const reads: [Operation, branch: string][] = [];
    const levels: [Level, TxnResult | null, string][] = [[this.#root, result, ""]];
    const list = (steps: readonly Step[], ran: TxnResult | null, branch: string): void => {
      for (let i = 0; i < steps.length; i++) {
        const step = steps[i]!;
        if ("op" in step) (step.op === "put" || step.op === "delete" ? writes : reads).push([step, branch]);
        else levels.push([step, ran?.responses[i]?.responseTxn ?? null, branch]);
      }
    };
    for (const [{ compares, success, failure }, ran, branch] of levels) {
      list(compares, null, branch);
      if (ran !== null) list(ran.succeeded ? success : failure, ran, branch);
      else {
        list(success, null, branch || ',"branch":"success"');
        list(failure, null, branch || ',"branch":"failure"');
      }
    }
    const all = writes.concat(reads);
    let count = 0;
    let ops = "";
    for (; count < Math.min(all.length, OPS_MAX); count++) {
      const [operation, branch] = all[count]!;
      const text = (count === 0 ? "" : ",") + textOf(operation, branch);
      if (ops.length + text.length > OPS_BYTES_MAX) break;
      ops += text;
    }
    const succeeded = result === null ? "" : `,"succeeded":${result.succeeded}`;
    const omitted = count === all.length ? "" : `,"ops_omitted":${all.length - count}`;
    const omittedWrites = count < writes.length ? `,"writes_omitted":${writes.length - count}` : "";
    return `${succeeded},"ops":[${ops}]${omitted}${omittedWrites}`;
  }
}
