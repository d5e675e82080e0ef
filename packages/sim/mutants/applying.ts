/** Puts back the known faults of applying entries. */
import type { KnownFault } from "./mutant.ts";

export const APPLYING: readonly KnownFault[] = [];
