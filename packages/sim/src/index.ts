/** What tests of real processes take from the simulator: the checkers for the answers that clients got. */
export * from "./linearizability/index.ts";
