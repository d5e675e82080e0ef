/**
 * Decides which failures of a running member can be handled without exiting the process. The supervisor (supervisor.ts)
 * handles them.
 */
import { MemberHalted, ObserverCloned, ObserverDiverged } from "@quorate/member";
import { HistoryDiverged, LogRollbackDetected } from "@quorate/raft";
import type { Interruption } from "./actions.ts";

/**
 * Classifies the error with which a running member has failed. Returns null if the process must exit immediately.
 * Returns an Interruption if the process can keep running and handle the failure, such as by a repair. The server then
 * disconnects the member's clients, because the member's state differs from the cluster's.
 */
export function interruptionOf(error: Error, isObserver: boolean): Interruption | null {
  if (error instanceof LogRollbackDetected) return { kind: "rolledBack" };
  if (error instanceof HistoryDiverged) return { kind: "diverged", text: error.message };
  if (error instanceof ObserverDiverged) return { kind: "obsolete", cause: "diverged", why: error.message };
  if (error instanceof ObserverCloned) return { kind: "obsolete", cause: "cloned", why: error.message };
  if (!(error instanceof MemberHalted)) return null;
  return isObserver ? { kind: "obsolete", cause: "damaged", why: error.message } : { kind: "halted", error };
}
