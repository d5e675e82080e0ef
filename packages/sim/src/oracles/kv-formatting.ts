/** Formats the KV model's operations and responses for traces and violation messages. */
import type { Compare, KeyRange, KvOperation, KvResponse } from "./kv-model.ts";
import { describeKey, describeList, describeValue } from "./revision-ledger.ts";

export function describeRange({ key, end = "" }: KeyRange): string {
  if (end === "") return key;
  return key === "\0" ? "all keys" : `${key}..${end === "\0" ? "" : end}`;
}

/** Lists the options that are set, such as " (limit 2, keysOnly)". Keys and ranges are left out. */
export function describeOptions(options: object): string {
  const set = Object.entries(options)
    .filter(([name, value]) => value !== false && !["kind", "key", "end", "value"].includes(name))
    .map(([name, value]) => (value === true ? name : `${name} ${value}`));
  return set.length === 0 ? "" : ` (${set.join(", ")})`;
}

export function describeOperation(operation: KvOperation): string {
  if (operation.kind === "put") {
    const value = operation.value === null ? "its own value" : describeValue(operation.value);
    return `put ${operation.key}=${value}${describeOptions(operation)}`;
  }
  if (operation.kind !== "txn") return `${operation.kind} ${describeRange(operation)}${describeOptions(operation)}`;
  const { compares, success, failure } = operation;
  const [yes, no] = [success, failure].map((branch) => describeList(branch, describeOperation));
  return `if [${describeList(compares, describeCompare)}] then [${yes}] else [${no}]`;
}

export function describeResponse(operation: KvOperation, response: KvResponse): string {
  const { revision, keys, count, more, succeeded, responses } = response;
  const parts = revision === 0 ? [] : [`revision ${revision}`];
  if (operation.kind === "txn") {
    const branch = succeeded ? operation.success : operation.failure;
    const inner = describeList(responses, (each, at) => describeResponse(branch[at] ?? operation, each));
    parts.push(`${succeeded ? "then" : "else"} [${inner}]`);
  } else if (operation.kind !== "put") parts.push(`count ${count}`);
  if (keys.length > 0) parts.push(`[${describeList(keys, describeKey)}]`);
  if (more) parts.push("and more");
  return parts.join(" ");
}

function describeCompare(compare: Compare): string {
  return `${compare.field} of ${describeRange(compare)} ${compare.is} ${describeValue(String(compare.operand))}`;
}
