/** Puts back the known faults of watches. */
import type { KnownFault } from "./mutant.ts";

export const WATCHES: readonly KnownFault[] = [];
