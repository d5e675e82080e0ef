/** Puts back the known faults of the database, of compaction and of hashes. */
import type { KnownFault } from "./mutant.ts";

export const STORAGE: readonly KnownFault[] = [];
