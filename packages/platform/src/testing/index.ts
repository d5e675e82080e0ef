/** Helpers for the tests of all packages. */
export type { FuzzRandom } from "./fuzz-random.ts";
export { ManualTime, turns, until } from "./manual-time.ts";
export { property, type Round, type RoundReport } from "./property.ts";
export { sweep } from "./sweep.ts";
