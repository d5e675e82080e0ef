/** Puts back the known faults of leases, locks and elections. */
import type { KnownFault } from "./mutant.ts";

export const LEASES: readonly KnownFault[] = [];
