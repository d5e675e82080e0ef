/** Decides from which failures of a running member the supervisor can recover. */
import { MemberHalted, ObserverCloned, ObserverDiverged } from "@quorate/member";
import { HistoryDiverged, LogRollbackDetected } from "@quorate/raft";
import type { Interruption } from "./actions.ts";

/**
 * Maps a running member's failure to an interruption that the supervisor can handle; null if the process must exit
 * immediately. On an interruption the server disconnects the member's clients, because the member's state differs from
 * the cluster's state.
 */
export function interruptionOf(error: Error, isObserver: boolean): Interruption | null {
  if (error instanceof LogRollbackDetected) return { kind: "rolledBack" };
  if (error instanceof HistoryDiverged) return { kind: "diverged", text: error.message };
  if (error instanceof ObserverDiverged) return { kind: "obsolete", cause: "diverged", why: error.message };
  if (error instanceof ObserverCloned) return { kind: "obsolete", cause: "cloned", why: error.message };
  if (!(error instanceof MemberHalted)) return null;
  return isObserver ? { kind: "obsolete", cause: "damaged", why: error.message } : { kind: "halted", error };
}
