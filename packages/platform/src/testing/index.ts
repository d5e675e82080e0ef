/** Helpers for the property tests of all packages. */
export type { FuzzRandom } from "./fuzz-random.ts";
export { property, type Round, type RoundReport } from "./property.ts";
