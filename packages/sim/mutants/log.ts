/** Puts back the known faults of the log and the disk. */
import type { KnownFault } from "./mutant.ts";

export const LOG: readonly KnownFault[] = [];
