/** Puts back the known faults of consensus and of linearizable reads. */
import type { KnownFault } from "./mutant.ts";

export const RAFT: readonly KnownFault[] = [];
