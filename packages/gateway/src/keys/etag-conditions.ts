/**
 * Conditional GET, PUT and DELETE by entity tags (RFC 9110, sections 8.8.3 and 13). A key's ETag is its mod revision in
 * quotes, as in ETag: "17".
 *
 *   If-Match        holds if the ETag is in the list or, with *, if the key exists
 *   If-None-Match   holds if the ETag is not in the list or, with *, if the key does not exist
 *
 * A compressing proxy makes ETags weak (W/"17"). A weak ETag is accepted for cache validation, but never permits a
 * write.
 */

import { CompareResult, CompareTarget } from "@quorate/api";
import { type Init, type RequestOp, type RpcOf, rpcOf, type TxnRequest, type TxnResponse } from "@quorate/api/messages";
import type { HttpExchange } from "@quorate/rpc";
import { BadRequest, type Problem } from "./error-responses.ts";

export interface EntityTag {
  /** The revision in the ETag; null if the ETag is not a valid revision, and so can match no key. */
  readonly revision: number | null;
  readonly isWeak: boolean;
}

export type EntityTags = "*" | readonly EntityTag[];

/**
 * The maximum number of ETags in a header. Each ETag becomes a compare in a transaction, and by default a transaction
 * may have at most 128 compares.
 */
const TAGS_MAX = 64;

export function entityTag(revision: number): string {
  return `"${revision}"`;
}

/**
 * Parses an If-Match or If-None-Match header. Also accepts a revision without quotes, because shells strip them. Throws
 * BadRequest.
 */
export function entityTagsOf(text: string, header: string): EntityTags {
  const list = text.trim();
  if (list === "*") return "*";
  if (!/^(?:W\/)?(?:"[^"]*"|\d+)(?:\s*,\s*(?:W\/)?(?:"[^"]*"|\d+))*$/.test(list)) {
    throw new BadRequest(`${header} is * or the ETag of a key`, `curl -H '${header}: "17"'`);
  }
  const tags = [...list.matchAll(/(W\/)?(?:"([^"]*)"|(\d+))/g)].map(([, weak, quoted, bare]) => {
    const revision = Number(/^[1-9]\d*$/.test(quoted ?? bare!) ? (quoted ?? bare) : Number.NaN);
    return { revision: Number.isSafeInteger(revision) ? revision : null, isWeak: weak !== undefined };
  });
  if (tags.length > TAGS_MAX) throw new BadRequest(`${header} has more than ${TAGS_MAX} tags`);
  return tags;
}

/** Returns the ETags in a request header, or null if the header is missing. */
export function tagsIn({ request }: HttpExchange, header: "If-Match" | "If-None-Match"): EntityTags | null {
  const text = request.header(header.toLowerCase());
  return text === undefined ? null : entityTagsOf(text, header);
}

/** Returns the revisions that the tags match. If `isStrict`, weak tags match nothing. */
export function revisionsOf(tags: readonly EntityTag[], isStrict: boolean): number[] {
  return tags.flatMap(({ revision, isWeak }) => (revision === null || (isStrict && isWeak) ? [] : [revision]));
}

export const TXN: RpcOf<"Txn"> = rpcOf("etcdserverpb.KV", "Txn");

export interface Condition {
  readonly compare: readonly { readonly result: number; readonly target: number; readonly revision: number }[];
  /** The If-Match or If-None-Match condition holds if the transaction's `succeeded` equals this value. */
  readonly holdsIf: boolean;
  /** Whether the key exists, given that the condition holds. Null if the condition does not imply either. */
  readonly keyExists: boolean | null;
  /** The hint for the error response if the key exists but does not match. */
  readonly hint: string;
}

const READ_AGAIN = "read it again before you decide";
/**
 * The error hint for a write with a weak ETag. A proxy that compresses responses prefixes their ETags with W/, so its
 * clients only ever see weak ETags.
 */
const WEAK_TAG = 'a tag that begins with W/ permits no change; send it without, as in If-Match: "17"';
const ALWAYS: Condition = { compare: [], holdsIf: true, keyExists: null, hint: READ_AGAIN };
const EXISTS = { result: CompareResult.GREATER, target: CompareTarget.CREATE, revision: 0 };
const IS_MISSING = { result: CompareResult.EQUAL, target: CompareTarget.CREATE, revision: 0 };

/** Parses the condition of a write from the If-Match and If-None-Match headers. Throws BadRequest. */
export function conditionOf(exchange: HttpExchange): Condition {
  const ifMatch = tagsIn(exchange, "If-Match");
  const ifNoneMatch = tagsIn(exchange, "If-None-Match");
  if (ifMatch !== null && ifNoneMatch !== null) throw new BadRequest("send either If-Match or If-None-Match, not both");
  const hint = READ_AGAIN;
  if (ifMatch === "*") return { compare: [EXISTS], holdsIf: true, keyExists: true, hint };
  if (ifNoneMatch === "*") return { compare: [IS_MISSING], holdsIf: true, keyExists: false, hint };
  if (ifMatch !== null) {
    const hasWeak = ifMatch.some(({ isWeak }) => isWeak);
    const compare = revisionsOf(ifMatch, true).map(differsFrom);
    return { compare, holdsIf: false, keyExists: true, hint: hasWeak ? WEAK_TAG : hint };
  }
  if (ifNoneMatch !== null) {
    return { compare: revisionsOf(ifNoneMatch, false).map(differsFrom), holdsIf: true, keyExists: null, hint };
  }
  return ALWAYS;
}

export function isConditional(condition: Condition): boolean {
  return condition !== ALWAYS;
}

/**
 * Builds a transaction that applies `operations` if the condition holds, and otherwise reads the key. The check and the
 * write are therefore atomic.
 *
 * A transaction combines its compares with AND, whereas If-Match holds if any of its tags matches. So If-Match is
 * negated: if the revision differs from every tag, the condition fails, and the write goes in the transaction's failure
 * branch.
 */
export function guarded(
  key: Uint8Array,
  condition: Condition,
  operations: readonly Init<RequestOp>[],
): Init<TxnRequest> {
  const compare = condition.compare.map(({ result, target, revision }) =>
    target === CompareTarget.CREATE
      ? { key, result, target, createRevision: revision }
      : { key, result, target, modRevision: revision },
  );
  const look = [{ requestRange: { key, keysOnly: true } }];
  return condition.holdsIf
    ? { compare, success: operations, failure: look }
    : { compare, success: look, failure: operations };
}

/** Returns the 412 error if the condition did not hold, or null if it did. */
export function brokenCondition({ holdsIf, hint }: Condition, { succeeded, responses }: TxnResponse): Problem | null {
  if (succeeded === holdsIf) return null;
  const found = responses[0]?.responseRange?.kvs[0];
  if (found === undefined) return { status: 412, error: "there is no such key" };
  const etag = entityTag(found.modRevision);
  const error = `the key is there, and its ETag is ${etag}`;
  return { status: 412, error, hint, headers: { etag } };
}

function differsFrom(revision: number): Condition["compare"][number] {
  return { result: CompareResult.NOT_EQUAL, target: CompareTarget.MOD, revision };
}
