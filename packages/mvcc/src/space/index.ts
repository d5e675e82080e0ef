/** Which keys and revisions take the space of a store, found by walks over its index. See record-size-scan.ts. */
export { CompactionEstimator } from "./compaction-estimator.ts";
export type { PrefixUsage, Usage } from "./prefix-usage.ts";
export { PrefixUsageScan } from "./prefix-usage-scan.ts";
export type { RecordSizeScan } from "./record-size-scan.ts";
