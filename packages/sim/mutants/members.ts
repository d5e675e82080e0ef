/** Puts back the known faults of changing the members. */
import type { KnownFault } from "./mutant.ts";

export const MEMBERS: readonly KnownFault[] = [];
