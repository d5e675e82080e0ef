/** Puts back the known faults that were reported of other Raft libraries. */
import type { KnownFault } from "./mutant.ts";

export const REPORTS: readonly KnownFault[] = [];
