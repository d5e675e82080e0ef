/** Which keys and revisions take the space of a store, found by walks over its index. See record-walk.ts. */
export { HistoryByAge } from "./history-by-age.ts";
export { PrefixSurvey } from "./prefix-survey.ts";
export type { PrefixWeight, Weight } from "./prefix-weights.ts";
export type { RecordWalk } from "./record-walk.ts";
