/** Helpers for the property tests and seeded sweeps of all packages. */
export type { FuzzRandom } from "./fuzz-random.ts";
export { property, type Round, type RoundReport } from "./property.ts";
export { sweep } from "./sweep.ts";
