/** The statuses and texts with which etcd rejects requests between members. The handlers and the clients share them. */
import { type Failed, PEER_TEXTS } from "@quorate/member";
import { type HttpResponse, text } from "../http/responses.ts";
import { type BufferedResponse, textOf } from "./http-client.ts";

type Rejections<Kind extends string> = Readonly<Record<Kind, readonly [status: number, text: string]>>;

export const PROMOTE_REJECTIONS: Rejections<"not found" | "not a learner" | "not in sync"> = {
  "not found": [404, PEER_TEXTS.memberNotFound],
  "not a learner": [412, PEER_TEXTS.notLearner],
  "not in sync": [412, PEER_TEXTS.learnerNotReady],
};

export const HASH_REJECTIONS: Rejections<"compacted" | "future revision" | "cluster mismatch"> = {
  compacted: [400, PEER_TEXTS.compacted],
  "future revision": [400, PEER_TEXTS.futureRevision],
  "cluster mismatch": [412, PEER_TEXTS.clusterMismatch],
};

export const LEASE_REJECTIONS: Rejections<"not found" | "timed out"> = {
  "not found": [404, PEER_TEXTS.leaseNotFound],
  "timed out": [408, PEER_TEXTS.notApplied],
};

/** `failedStatus` is the status of an outcome that has its own message. */
export function encodeRejection<Kind extends string>(
  rejections: Rejections<Kind>,
  outcome: { readonly kind: NoInfer<Kind> } | Failed,
  failedStatus: number,
): HttpResponse {
  const [status, message] = "message" in outcome ? [failedStatus, outcome.message] : rejections[outcome.kind];
  return text(status, `${message}\n`);
}

/** Decodes a response whose status is not 200. `describe` words a failure that has no row. */
export function decodeRejection<Kind extends string>(
  rejections: Rejections<Kind>,
  { status, body }: BufferedResponse,
  describe: (text: string) => string,
): { readonly [Each in Kind]: { readonly kind: Each } }[Kind] | Failed {
  // The statuses 404 and 408 have one meaning each, whatever the text.
  const matches = ([rowStatus, rowText]: Rejections<Kind>[Kind]): boolean =>
    status === rowStatus && (status === 404 || status === 408 || body.includes(rowText));
  const kind = (Object.keys(rejections) as Kind[]).find((each) => matches(rejections[each]));
  return kind === undefined ? { kind: "failed", message: describe(textOf(body)) } : { kind };
}
