/** Keeps the key ranges of a transaction until its outcome is known, and lists those of the branch that ran. */
import type { RequestOp, TxnRequest } from "@quorate/api";
import type { TxnResult } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/platform";
import { hex } from "./audited-methods.ts";
import { rangeFields } from "./json-fields.ts";
import type { ReadSelection } from "./read-selection.ts";

/** The limits on the operations in one line. Writes are listed first, so that reads cannot push them out. */
export const OPS_MAX = 512;
const OPS_BYTES_MAX = 256 * 1024;

/** One transaction of a nested request. */
interface Level {
  readonly compares: Step[];
  readonly success: Step[];
  readonly failure: Step[];
}

/** An operation is a JSON object without its closing brace. */
type Step = { readonly isWrite: boolean; readonly text: string } | Level;

export class TxnSummary {
  /** True if any branch has a write. */
  hasWrite = false;
  /** True if any branch or comparison reads keys whose reads are recorded. */
  hasSelectedRead = false;
  readonly #root: Level = { compares: [], success: [], failure: [] };

  /** `txn` is borrowed until return. Nesting is handled without recursion, because it can be deeper than the stack. */
  constructor(txn: TxnRequest, reads: ReadSelection) {
    const levels: [TxnRequest, Level][] = [[txn, this.#root]];
    const read = (op: string, { key, rangeEnd }: { key: Uint8Array; rangeEnd: Uint8Array }): Step => {
      this.hasSelectedRead ||= reads.includes(key, rangeEnd);
      return { isWrite: false, text: `{"op":"${op}"${rangeFields(key, rangeEnd)}` };
    };
    const stepOf = (op: RequestOp): Step => {
      if (op.kind === "range") return read("range", op.request);
      if (op.kind === "none") return { isWrite: false, text: '{"op":"none"' };
      if (op.kind === "txn") {
        const level: Level = { compares: [], success: [], failure: [] };
        levels.push([op.request, level]);
        return level;
      }
      this.hasWrite = true;
      if (op.kind === "deleteRange")
        return { isWrite: true, text: `{"op":"delete"${rangeFields(op.request.key, op.request.rangeEnd)}` };
      const { key, lease } = op.request;
      const leaseText = lease === 0n ? "" : `,"lease":"${hex(lease)}"`;
      return { isWrite: true, text: `{"op":"put"${rangeFields(key, NO_BYTES)}${leaseText}` };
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
    const writes: string[] = [];
    const reads: string[] = [];
    const levels: [Level, TxnResult | null, string][] = [[this.#root, result, ""]];
    const list = (steps: readonly Step[], ran: TxnResult | null, branch: string): void => {
      for (let i = 0; i < steps.length; i++) {
        const step = steps[i]!;
        if ("text" in step) (step.isWrite ? writes : reads).push(`${step.text}${branch}}`);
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
    for (let bytes = 0; count < Math.min(all.length, OPS_MAX) && bytes < OPS_BYTES_MAX; count++) {
      bytes += all[count]!.length;
    }
    const succeeded = result === null ? "" : `,"succeeded":${result.succeeded}`;
    const omitted = count === all.length ? "" : `,"ops_omitted":${all.length - count}`;
    all.length = count;
    return `${succeeded},"ops":[${all.join(",")}]${omitted}`;
  }
}
