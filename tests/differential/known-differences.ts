/**
 * Known differences between Quorate and the installed etcd. Quorate follows 3.7, so older versions differ in places,
 * and 3.7 has a few bugs that Quorate does not copy (docs/reference/differences-from-etcd.md). Each entry says how to
 * compare the responses anyway, if that is possible.
 */
import { ERRORS, SortOrder, SortTarget, StatusCode } from "@quorate/api";
import { type HashKVResponse, RangeRequest, RangeResponse, TxnRequest, type TxnResponse } from "@quorate/api/messages";
import { type Operation, operation, show } from "./operation.ts";
import type { Answer } from "./response-comparison.ts";

export interface KnownDifference {
  readonly reason: string;
  /** The range of etcd versions with this difference. Default: no lower bound. */
  readonly since?: string;
  readonly before: string;
  /** Whether the difference explains these answers, which are not the same. */
  covers?(operation: Operation, theirs: Answer, ours: Answer): boolean;
  /** Converts etcd's response to what 3.7 would have returned. */
  corrects?(operation: Operation, theirs: Answer): Answer;
  /** Removes from Quorate's response what these etcd versions omit. */
  hides?(operation: Operation, answer: Answer): Answer;
}

export const knownDifferences: readonly KnownDifference[] = [
  {
    reason: "RangeStream came with 3.7; what it refuses cannot be compared, what it answers is compared with Range",
    before: "3.7",
    covers: ({ path }, theirs, ours) =>
      path === RANGE_STREAM && theirs.code === StatusCode.Unimplemented && ours.code !== StatusCode.Ok,
  },
  {
    reason: "3.7 shows no leases in a range of keys only, unless it is sorted by value; 3.6 shows them",
    since: "3.7",
    before: "3.8",
    hides: (operation, answer) =>
      mapRanges(operation, answer, ({ keysOnly, sortTarget }, response) => {
        if (!keysOnly || sortTarget === SortTarget.VALUE) return response;
        return { ...response, kvs: response.kvs.map((kv) => ({ ...kv, lease: 0n })) };
      }),
  },
  {
    reason: "the revision hashed is named since 3.6",
    before: "3.6",
    covers: (_operation, theirs, ours) => {
      const [before, now] = [hashOf(theirs), hashOf(ours)];
      return (
        before !== null && now !== null && before.hash === now.hash && before.compactRevision === now.compactRevision
      );
    },
  },
  {
    reason: "the revision of the last compaction itself can be hashed since 3.5",
    before: "3.5",
    covers: ({ path }, theirs, ours) =>
      path === HASH_KV && theirs.message === ERRORS.Compacted.message && ours.code === StatusCode.Ok,
  },
  {
    reason:
      "since 3.5 the hash made by a compaction is kept, and answers for that revision with what was compacted before",
    before: "3.5",
    covers: (_operation, theirs, ours) => {
      const [before, now] = [hashOf(theirs), hashOf(ours)];
      return before !== null && now !== null && now.compactRevision < before.compactRevision;
    },
  },
  {
    reason: "etcd keeps the hash of a compaction that leaves no key, although it differs from the hash just before",
    before: "3.8",
    covers: (_operation, theirs, ours) => {
      const [kept, now] = [hashOf(theirs), hashOf(ours)];
      return kept !== null && now?.hash === HASH_OF_NOTHING && now.compactRevision === kept.hashRevision;
    },
  },
  {
    reason: "a transaction wrong in several ways is refused for the first of them since 3.7; puts were looked at first",
    before: "3.7",
    covers: ({ path }, theirs, ours) =>
      path === TXN && APPLY_ERRORS.includes(theirs.message) && APPLY_ERRORS.includes(ours.message),
  },
  {
    reason: "a status says its own version, and later ones more",
    before: "3.7",
    corrects: ({ path }, theirs) => {
      if (path !== STATUS) return theirs;
      const downgradeInfo = { enabled: false, targetVersion: "" };
      const added = { version: "3.7.0", storageVersion: "3.7.0", dbSizeQuota: 2 * 1024 ** 3, downgradeInfo };
      return { ...theirs, response: { ...theirs.response, ...added } };
    },
  },
  {
    reason: "alarms are answered with a header since 3.5",
    before: "3.5",
    covers: ({ path }, theirs, ours) =>
      path === ALARM && show({ ...theirs.response, header: 0 }) === show({ ...ours.response, header: 0 }),
  },
];

/** Returns etcd's response with the known differences of its version corrected. */
export function corrected(operation: Operation, theirs: Answer, version: string): Answer {
  let answer = theirs;
  for (const { before, corrects } of knownDifferences) {
    if (corrects !== undefined && isBefore(version, before)) answer = corrects(operation, answer);
  }
  return answer;
}

/** Returns Quorate's response without the fields that this etcd version omits. */
export function reduced(operation: Operation, whole: Answer, version: string): Answer {
  let answer = whole;
  for (const { since = "0", before, hides } of knownDifferences) {
    if (hides !== undefined && !isBefore(version, since) && isBefore(version, before))
      answer = hides(operation, answer);
  }
  return answer;
}

/** Applies `map` to every range result in a Range or Txn response, including nested ones. */
function mapRanges(operation: Operation, answer: Answer, map: RangeMap): Answer {
  if (answer.response === null) return answer;
  const { path, bytes } = operation;
  if (path === RANGE || path === RANGE_STREAM) {
    return { ...answer, response: map(RangeRequest.decode(bytes), answer.response as RangeResponse) };
  }
  if (path !== TXN) return answer;
  return { ...answer, response: mapTxn(TxnRequest.decode(bytes), answer.response as TxnResponse, map) };
}

type RangeMap = (request: RangeRequest, response: RangeResponse) => RangeResponse;

function mapTxn(request: TxnRequest, response: TxnResponse, map: RangeMap): TxnResponse {
  const ops = response.succeeded ? request.success : request.failure;
  const responses = response.responses.map((each, i) => {
    const { requestRange, requestTxn } = ops[i]!;
    const { responseRange, responseTxn } = each;
    if (requestRange !== undefined) return { ...each, responseRange: map(requestRange, responseRange!) };
    if (requestTxn !== undefined) return { ...each, responseTxn: mapTxn(requestTxn, responseTxn!, map) };
    return each;
  });
  return { ...response, responses };
}

function hashOf({ response }: Answer): HashKVResponse | null {
  return response !== null && "compactRevision" in response ? (response as HashKVResponse) : null;
}

/** The errors with which a transaction's operations can fail at apply time. */
const APPLY_ERRORS: readonly string[] = [
  ERRORS.KeyNotFound.message,
  ERRORS.LeaseNotFound.message,
  ERRORS.Compacted.message,
  ERRORS.FutureRevision.message,
];
const RANGE = "/etcdserverpb.KV/Range";
const ALARM = "/etcdserverpb.Maintenance/Alarm";
const HASH_KV = "/etcdserverpb.Maintenance/HashKV";
const HASH_OF_NOTHING = 1084519789;
const STATUS = "/etcdserverpb.Maintenance/Status";
const TXN = "/etcdserverpb.KV/Txn";
const RANGE_STREAM = "/etcdserverpb.KV/RangeStream";

/**
 * Returns the request to send to etcd. RangeStream is replaced by Range if etcd lacks it, or would sort its chunks
 * (which loses some keys and repeats others).
 */
export function askedOfReference(asked: Operation, version: string): Operation {
  if (asked.path !== RANGE_STREAM) return asked;
  let request: RangeRequest;
  try {
    request = RangeRequest.decode(asked.bytes);
  } catch {
    return asked;
  }
  const { sortOrder, sortTarget } = request;
  const isStreamed = sortOrder === SortOrder.NONE || (sortOrder === SortOrder.ASCEND && sortTarget === SortTarget.KEY);
  const isFiltered =
    request.minModRevision + request.maxModRevision + request.minCreateRevision + request.maxCreateRevision !== 0;
  if (!isStreamed || isFiltered) return asked;
  if (isBefore(version, "3.7") || sortTarget !== SortTarget.KEY) {
    return { ...operation(RANGE, RangeRequest, RangeResponse, {}), bytes: asked.bytes };
  }
  return asked;
}

/** Whether a version, as 3.4.23, comes before another, as 3.7. */
export function isBefore(version: string, other: string): boolean {
  const [major = 0, minor = 0] = version.split(".").map(Number);
  const [otherMajor = 0, otherMinor = 0] = other.split(".").map(Number);
  return major < otherMajor || (major === otherMajor && minor < otherMinor);
}
