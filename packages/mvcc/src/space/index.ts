/** Which keys and revisions take the space of a store, found by walks over its index. See record-size-scan.ts. */
export { HistoryByAge } from "./compaction-estimator.ts";
export type { PrefixWeight, Weight } from "./prefix-usage.ts";
export { PrefixSurvey } from "./prefix-usage-scan.ts";
export type { RecordWalk } from "./record-size-scan.ts";
