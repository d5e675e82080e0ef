/** Puts back the known faults of restoring, rescuing and joining a cluster. */
import type { KnownFault } from "./mutant.ts";

export const RECOVERY: readonly KnownFault[] = [];
