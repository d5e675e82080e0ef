/**
 * Exports the history checkers, with which the fault tests validate the responses of real processes: linearizability per
 * key, revision order across all keys, and watch events.
 */
export { checkKv } from "./linearizability/kv-model.ts";
export * from "./linearizability/operation.ts";
export * from "./linearizability/revisions.ts";
