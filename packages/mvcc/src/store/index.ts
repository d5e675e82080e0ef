/** The replicated key-value store. Start with store.ts. */
export { newKeyBytes } from "../key-index/key-index.ts";
export { DELETED_KEY_BYTES, deleteFits } from "./delete-cost.ts";
export type { KvHash } from "./hash.ts";
export { type CheckpointReader, type CheckpointTask, IndexRestore } from "./index-restore.ts";
export { RecordView } from "./key-value.ts";
export type { RangeResult, RangeScan } from "./range.ts";
export type { KeyInterval, PutSize, RangeSizes } from "./range-sizes.ts";
export type { RecordCache, RecordList } from "./record-list.ts";
export type { DeleteRangeInput, PutInput, TxnInput } from "./requests.ts";
export { CompactedError, FutureRevisionError, isSingleKey } from "./requests.ts";
export { isWithinScanLimit } from "./scan-limit.ts";
export { noLeases } from "./state.ts";
export { Store } from "./store.ts";
export type { StoreOpening } from "./store-opening.ts";
export { type DeleteRangeResult, isShortTxn, type OpResult, type PutResult, type TxnResult } from "./txn.ts";
export {
  checkTxn,
  isReadOnlyTxn,
  isSerializableTxn,
  type OpVisitor,
  txnCost,
  walkOps,
} from "./txn-check.ts";
export { LONG_VALUE_BYTES } from "./write-txn.ts";
