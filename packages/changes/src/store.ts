/**
 * What the writer needs of a cluster: etcd's transaction, and the meaning of its errors. The commands implement it with the
 * gRPC client, and the console with the JSON API. The messages have etcd's field names, and only the fields that are used.
 */
import type { Version } from "./comparison.ts";

/** The default of --max-txn-ops. Members do not tell their limit. */
export const TXN_OPERATIONS = 128;

export interface Store {
  /** Sends one transaction, once. */
  txn(request: TxnRequest): Promise<TxnResponse>;
  /** Classifies an error of `txn`. Null ends the writing, which rejects with that error. */
  failureOf(error: unknown): Failure | null;
}

/**
 * After "lost", the transaction may have been applied. After the others it was not:
 * - "unavailable": it may succeed later.
 * - "too-large": it exceeds the members' --max-request-bytes or --max-txn-ops.
 * - "lease-ended": a put names a lease that does not exist.
 */
export type Failure = "lost" | "unavailable" | "too-large" | "lease-ended";

/** Either writes under conditions, or reads without any. */
export interface TxnRequest {
  readonly compare?: readonly Compare[];
  readonly success: readonly Operation[];
}

export interface Compare {
  readonly key: Uint8Array;
  readonly rangeEnd?: Uint8Array;
  /** A CompareTarget, which says which of the two revisions is given. */
  readonly target: number;
  /** A CompareResult. */
  readonly result: number;
  readonly createRevision?: number;
  readonly modRevision?: number;
}

/** Has exactly one field. */
export interface Operation {
  readonly requestRange?: Pick<Version, "key">;
  readonly requestPut?: Pick<Version, "key" | "value" | "lease">;
  readonly requestDeleteRange?: Pick<Version, "key">;
}

export interface TxnResponse {
  readonly header?: { readonly revision: number } | undefined;
  readonly succeeded: boolean;
  /** One for each operation. Only those of reads are looked at. */
  readonly responses: readonly { readonly responseRange?: { readonly kvs: readonly Version[] } | undefined }[];
}
