/** The conditions (comparisons) of transactions. */

import { CompareResult, CompareTarget } from "@quorate/api";
import type { Compare, Init } from "@quorate/api/messages";
import { encodeValue } from "../keys/codec.ts";
import type { KeyName, KeyRange } from "../keys/key-space.ts";
import { oneOf, wholeNumber } from "../keys/options.ts";
import { isBytes } from "../realms.ts";
import { type Condition, codecOf, isTyped, leaseId, rangeIn, type TypedKey } from "./operation.ts";

/** What a condition tests: a key name, a key handle, or a range. */
export type Compared = KeyName | TypedKey<unknown> | KeyRange;

/** The operator of a comparison in a transaction. */
export type Relation = "=" | "!=" | "<" | ">";

/**
 * Returns a transaction condition that holds if the key's modification revision equals `revision`. With 0, it holds if
 * the key does not exist.
 */
export function unchangedSince(key: KeyName | TypedKey<unknown>, revision: number): Condition {
  return compare(key, "revision", "=", revision);
}

/** Returns a transaction condition that holds if the key exists; for a range, if at least one key does. */
export function exists(key: Compared): Condition {
  return compare(key, "createRevision", "!=", 0);
}

/** Returns a transaction condition that holds if the key does not exist; for a range, if no key does. */
export function absent(key: Compared): Condition {
  return compare(key, "createRevision", "=", 0);
}

/**
 * Returns a transaction condition that compares a key's value, version, revision, create revision or lease. For a
 * range, it must hold for every key. For a missing key, numeric fields are 0 and value comparisons are false. Values
 * are compared as stored bytes.
 *
 * @example
 * ```ts
 * await store.put("owner", "me");
 * await store.txn().if(compare("owner", "value", "=", "me")).then(remove("owner")).commit();
 * ```
 */
export function compare(
  key: Compared,
  field: "revision" | "createRevision" | "version",
  relation: Relation,
  than: number,
): Condition;
export function compare(
  key: Compared,
  field: "lease",
  relation: Relation,
  than: { readonly id: bigint } | bigint,
): Condition;
export function compare(
  key: KeyName | KeyRange,
  field: "value",
  relation: Relation,
  than: string | Uint8Array,
): Condition;
export function compare<Value>(key: TypedKey<Value>, field: "value", relation: Relation, than: Value): Condition;
export function compare(key: Compared, field: keyof typeof TARGETS, relation: Relation, than: unknown): Condition {
  const result = oneOf(RELATIONS, relation, "the relation");
  const target = oneOf(TARGETS, field, "the field");
  const operand = operandOf(key, field, than);
  return { compare: (space) => ({ ...rangeIn(space, key), result, target, ...operand }) };
}

const RELATIONS = {
  "=": CompareResult.EQUAL,
  "!=": CompareResult.NOT_EQUAL,
  "<": CompareResult.LESS,
  ">": CompareResult.GREATER,
} as const;

const TARGETS = {
  revision: CompareTarget.MOD,
  createRevision: CompareTarget.CREATE,
  version: CompareTarget.VERSION,
  value: CompareTarget.VALUE,
  lease: CompareTarget.LEASE,
} as const;

function operandOf(key: Compared, field: keyof typeof TARGETS, than: unknown): Init<Compare> {
  switch (field) {
    case "revision":
      return { modRevision: wholeNumber(than as number, field) };
    case "createRevision":
      return { createRevision: wholeNumber(than as number, field) };
    case "version":
      return { version: wholeNumber(than as number, field) };
    case "lease":
      return { lease: leaseId(than as { readonly id: bigint } | bigint) };
    case "value":
      return { value: isBytes(than) && !isTyped(key) ? than : valueBytes(key, than) };
  }
}

function valueBytes(key: Compared, value: unknown): Uint8Array {
  return isTyped(key)
    ? encodeValue(key.codec, value, key.name)
    : encodeValue(codecOf<unknown>(""), value, "a comparison");
}
