/** Puts back the known faults of snapshots. */
import type { KnownFault } from "./mutant.ts";

export const SNAPSHOTS: readonly KnownFault[] = [];
