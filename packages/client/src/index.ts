/**
 * A client of Quorate and of etcd 3. {@link connect} returns a {@link Store}, which has `put`, `get`, `watch` and the other
 * calls. The functions `put`, `get` and `remove` below are only the operations of a transaction.
 *
 * @module
 */

export type { UpdateOptions } from "./compare-and-swap.ts";
export { type ConnectOptions, connect } from "./connect.ts";
export * from "./errors.ts";
export type { DeleteOptions, Key, WriteOptions } from "./key.ts";
export { bytes, type Codec, json, text } from "./keys/codec.ts";
export type { Entry, InvalidValueHandler } from "./keys/entry.ts";
export type { KeyName, KeyRange, KeySelection } from "./keys/key-space.ts";
export type { CallOptions, Duration, ReadOptions } from "./keys/options.ts";
export type { StandardSchema } from "./keys/standard-schema.ts";
export type { TtlOptions } from "./lease/key-expiry.ts";
export type { Lease, LeaseOptions, LeaseState } from "./lease/lease.ts";
export type { ListOptions, Page, ReadAllOptions } from "./list/list.ts";
export type { TlsOptions } from "./machine/node-platform.ts";
export type { Replica, ReplicaOptions } from "./replica/replica.ts";
export type { Store } from "./store.ts";
export {
  absent,
  type Compared,
  compare,
  exists,
  type Relation,
  unchangedSince,
} from "./txn/condition.ts";
export {
  type Condition,
  count,
  type Deleted,
  type GetOptions,
  get,
  getAll,
  type Operation,
  type PutOptions,
  put,
  type RemoveOptions,
  remove,
  type Selected,
  type SelectOptions,
  type TypedKey,
  touch,
  type Written,
} from "./txn/operation.ts";
export type { AllWritten, NamedValues, PutAllOptions } from "./txn/put-all.ts";
export type { ResultsOf, Txn, TxnResult } from "./txn/txn.ts";
export type { Batch, DeleteEvent, PutEvent, Watch, WatchEvent, WatchOptions } from "./watch/watch.ts";
