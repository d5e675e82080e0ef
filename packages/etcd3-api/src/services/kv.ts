/**
 * etcd's KV service, and the messages that all services share. Fields have their .proto names, 64-bit integers are
 * decimal strings, and enums are names. In requests, every field is optional, and integers and enums may also be
 * numbers.
 */
import type { Callable, CallOptions } from "../calls.ts";

export const SortOrder = { None: 0, Ascend: 1, Descend: 2 } as const;
export type SortOrder = (typeof SortOrder)[keyof typeof SortOrder];

export const SortTarget = { Key: 0, Version: 1, Create: 2, Mod: 3, Value: 4 } as const;
export type SortTarget = (typeof SortTarget)[keyof typeof SortTarget];

export const CompareResult = { Equal: 0, Greater: 1, Less: 2, NotEqual: 3 } as const;
export type CompareResult = (typeof CompareResult)[keyof typeof CompareResult];

export const CompareTarget = { Version: 0, Create: 1, Mod: 2, Value: 3, Lease: 4 } as const;
export type CompareTarget = (typeof CompareTarget)[keyof typeof CompareTarget];

export interface IRangeRequest {
  key?: Buffer | undefined;
  range_end?: Buffer | undefined;
  limit?: string | number | undefined;
  revision?: string | number | undefined;
  sort_order?: number | keyof typeof SortOrder | undefined;
  sort_target?: number | keyof typeof SortTarget | undefined;
  serializable?: boolean | undefined;
  keys_only?: boolean | undefined;
  count_only?: boolean | undefined;
  min_mod_revision?: string | number | undefined;
  max_mod_revision?: string | number | undefined;
  min_create_revision?: string | number | undefined;
  max_create_revision?: string | number | undefined;
}

export interface IResponseHeader {
  cluster_id: string;
  member_id: string;
  revision: string;
  raft_term: string;
}

export interface IKeyValue {
  key: Buffer;
  create_revision: string;
  mod_revision: string;
  version: string;
  value: Buffer;
  lease: string;
}

export interface IRangeResponse {
  header: IResponseHeader;
  kvs: IKeyValue[];
  more: boolean;
  count: string;
}

export interface IPutRequest {
  key?: Buffer | undefined;
  value?: Buffer | undefined;
  lease?: string | number | undefined;
  prev_kv?: boolean | undefined;
  ignore_value?: boolean | undefined;
  ignore_lease?: boolean | undefined;
}

export interface IPutResponse {
  header: IResponseHeader;
  prev_kv: IKeyValue;
}

export interface IDeleteRangeRequest {
  key?: Buffer | undefined;
  range_end?: Buffer | undefined;
  prev_kv?: boolean | undefined;
}

export interface IDeleteRangeResponse {
  header: IResponseHeader;
  deleted: string;
  prev_kvs: IKeyValue[];
}

export interface ICompare {
  result?: number | keyof typeof CompareResult | undefined;
  target?: number | keyof typeof CompareTarget | undefined;
  key?: Buffer | undefined;
  version?: string | number | undefined;
  create_revision?: string | number | undefined;
  mod_revision?: string | number | undefined;
  value?: Buffer | undefined;
  lease?: string | number | undefined;
  range_end?: Buffer | undefined;
}

export interface IRequestOp {
  request_range?: IRangeRequest | undefined;
  request_put?: IPutRequest | undefined;
  request_delete_range?: IDeleteRangeRequest | undefined;
  request_txn?: ITxnRequest | undefined;
}

export interface ITxnRequest {
  compare?: ICompare[] | undefined;
  success?: IRequestOp[] | undefined;
  failure?: IRequestOp[] | undefined;
}

export interface IResponseOp {
  response_range: IRangeResponse;
  response_put: IPutResponse;
  response_delete_range: IDeleteRangeResponse;
  response_txn: ITxnResponse;
}

export interface ITxnResponse {
  header: IResponseHeader;
  succeeded: boolean;
  responses: IResponseOp[];
}

export interface ICompactionRequest {
  revision?: string | number | undefined;
  physical?: boolean | undefined;
}

export interface ICompactionResponse {
  header: IResponseHeader;
}

/** etcd's KV service. */
export class KVClient {
  readonly #calls: Callable;

  /** @internal */
  constructor(calls: Callable) {
    this.#calls = calls;
  }

  /** Reads keys. */
  range(req: IRangeRequest, options?: CallOptions): Promise<IRangeResponse> {
    return this.#calls.exec("KV", "range", req, options);
  }

  /** Writes a key. */
  put(req: IPutRequest, options?: CallOptions): Promise<IPutResponse> {
    return this.#calls.exec("KV", "put", req, options);
  }

  /** Deletes keys. */
  deleteRange(req: IDeleteRangeRequest, options?: CallOptions): Promise<IDeleteRangeResponse> {
    return this.#calls.exec("KV", "deleteRange", req, options);
  }

  /** Evaluates the comparisons and applies one of two lists of operations, atomically. */
  txn(req: ITxnRequest, options?: CallOptions): Promise<ITxnResponse> {
    return this.#calls.exec("KV", "txn", req, options);
  }

  /** Compacts the history before a revision. */
  compact(req: ICompactionRequest, options?: CallOptions): Promise<ICompactionResponse> {
    return this.#calls.exec("KV", "compact", req, options);
  }
}
