/**
 * Checks the responses that clients received: linearizability per key, revision order across all keys, and watch
 * events.
 */
export { type Model, type SearchVerdict, search, type Timed } from "./checker.ts";
export { checkKv, type KeyState, type KvCheckOptions, type KvVerdict, keyModel } from "./kv-model.ts";
export {
  type Compare,
  changedStore,
  describeOperation,
  type Found,
  type KvInput,
  type KvOutput,
  type Operation,
} from "./operation.ts";
export {
  checkAgainstEvents,
  checkRevisions,
  checkWatchers,
  type RevisionVerdict,
  type WatchEvent,
  type Watched,
  type WatchSession,
  type WatchVerdict,
} from "./revisions.ts";
