/** The replicated key-value store. Start with store.ts. */
export type { CompactionWaiter } from "./compactor.ts";
export type { KvHash, TablesHashing } from "./hash.ts";
export { type CheckpointReader, type CheckpointTask, type CheckpointWriter, IndexRestore } from "./index-restore.ts";
export { RecordCorruptError, RecordView } from "./key-value.ts";
export type { KeyVersion, KeyVersions, RangeResult, RangeScan, VersionsInput } from "./range.ts";
export type { ReadTxn } from "./read-txn.ts";
export type { RecordList } from "./record-list.ts";
export type {
  CompareInput,
  DeleteRangeInput,
  OpInput,
  PutInput,
  RangeInput,
  TxnInput,
} from "./requests.ts";
export {
  CompactedError,
  FutureRevisionError,
  isSingleKey,
  KeyNotFoundError,
  LeaseNotFoundError,
} from "./requests.ts";
export { type LeaseRegistry, noLeases } from "./state.ts";
export { type HashTask, Store, type StoreOpening, type StoreOptions } from "./store.ts";
export { type DeleteRangeResult, isShortTxn, type OpResult, type PutResult, type TxnResult } from "./txn.ts";
export {
  checkTxn,
  isReadOnlyTxn,
  isSerializableTxn,
  type OpVisitor,
  txnCost,
  walkOps,
} from "./txn-check.ts";
export { type ChangeList, type CommitListener, LONG_VALUE_BYTES, type WriteTxn } from "./write-txn.ts";
