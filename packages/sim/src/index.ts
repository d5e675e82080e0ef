/** Exports the history checkers, which the fault tests with real processes use to validate client responses. */
export * from "./linearizability/index.ts";
