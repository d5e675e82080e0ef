/**
 * Conditions by entity tags (RFC 9110, sections 8.8.3 and 13), for GET, PUT and DELETE of a key. The tag of a key is the revision of its last change in quotes, as in ETag: "17".
 *
 *   If-Match        holds if the tag is one of these, or, with *, if there is a key
 *   If-None-Match   holds if the tag is none of these, or, with *, if there is no key
 *
 * A proxy that compresses makes tags weak (W/"17"). Such a tag is good enough to ask for news, but never to permit a change.
 */

import { CompareResult, CompareTarget } from "@quorate/api";
import { type Init, type RequestOp, TxnRequest, TxnResponse } from "@quorate/api/messages";
import type { HttpExchange } from "@quorate/rpc";
import type { UnaryMethod } from "../context.ts";
import { BadRequest, type Problem } from "./error-responses.ts";

export interface EntityTag {
  /** Null for a tag that no key can have. */
  readonly revision: number | null;
  readonly isWeak: boolean;
}

export type EntityTags = "*" | readonly EntityTag[];

/** More would be no conditions but a list of everything there is. Transactions have a limit as well, by default 128. */
const TAGS_MAX = 64;

export function entityTag(revision: number): string {
  return `"${revision}"`;
}

/**
 * Reads the header If-Match or If-None-Match. Takes a revision without its quotes, too, for shells swallow them. Throws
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

/** Null if there is no such header. */
export function tagsIn({ request }: HttpExchange, header: "If-Match" | "If-None-Match"): EntityTags | null {
  const text = request.header(header.toLowerCase());
  return text === undefined ? null : entityTagsOf(text, header);
}

/** The revisions that match. `isStrict`: weak tags match nothing. */
export function revisionsOf(tags: readonly EntityTag[], isStrict: boolean): number[] {
  return tags.flatMap(({ revision, isWeak }) => (revision === null || (isStrict && isWeak) ? [] : [revision]));
}

export const TXN: UnaryMethod<TxnRequest, TxnResponse> = {
  path: "/etcdserverpb.KV/Txn",
  request: TxnRequest,
  response: TxnResponse,
};

export interface Condition {
  readonly compare: readonly { readonly result: number; readonly target: number; readonly revision: number }[];
  /** What the comparisons have to come to. */
  readonly holdsIf: boolean;
  /** If the condition holds: whether the key is there. Null if it may be either. */
  readonly keyExists: boolean | null;
  /** What to tell a client whose key was there, but did not match. */
  readonly hint: string;
}

const READ_AGAIN = "read it again before you decide";
/** A proxy that compresses answers puts W/ in front of their tags, and its clients see no other. */
const WEAK_TAG = 'a tag that begins with W/ permits no change; send it without, as in If-Match: "17"';
const ALWAYS: Condition = { compare: [], holdsIf: true, keyExists: null, hint: READ_AGAIN };
const EXISTS = { result: CompareResult.GREATER, target: CompareTarget.CREATE, revision: 0 };
const IS_MISSING = { result: CompareResult.EQUAL, target: CompareTarget.CREATE, revision: 0 };

/** Throws BadRequest. */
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
 * A transaction that does `operations` if the condition holds, and else looks the key up. So nobody can change the key between the
 * comparison and the change.
 *
 * The comparisons of a transaction are joined by "and", while If-Match holds if one of its tags does. It is therefore asked the
 * other way round: if the revision differs from each of the tags the condition does not hold, and otherwise the change is made.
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

/** What to answer if the condition did not hold; null if it did. */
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
