/** The part of CA rotation that a process runs, which differs between a member and an observer. */
import type { SelfReport } from "@quorate/health";
import type { Intervals } from "@quorate/platform";
import type { RouteHandlers } from "../peers/router.ts";
import { MemberRotation, type MemberRotationDeps } from "./member-rotation.ts";
import { startObserverRotation } from "./observer-rotation.ts";

export interface ProcessRotation {
  /** Call when the member has started, before the registry starts. */
  start(intervals: Intervals): void;
  /** Returns its part of the health report. */
  report(): Pick<SelfReport, "ca">;
  /** Returns the handlers of its routes on the peer port. */
  handlers(): RouteHandlers;
  /**
   * Call when this member has been removed. Resolves with true if it should delete its keys: it has applied its removal
   * or a voter says that it was removed a moment ago, and a remaining voter holds the CA key. Never rejects.
   */
  mayDeleteKeys(hasAppliedRemoval: boolean): Promise<boolean>;
  /**
   * Call when this member has been removed, and has deleted its keys. Resolves when a voter has recorded that, or when
   * none has responded in time. Never rejects.
   */
  confirmDeletion(): Promise<void>;
}

/** `observer` is null on a member. Nothing is written before `start`. */
export function rotationOf(
  observer: { renewCertificate(): Promise<void> } | null,
  deps: MemberRotationDeps,
): ProcessRotation {
  if (observer === null) return new MemberRotation(deps);
  return {
    start: (intervals) => startObserverRotation({ ...deps, renew: () => observer.renewCertificate() }, intervals),
    report: () => ({}),
    handlers: () => ({}),
    mayDeleteKeys: async (hasAppliedRemoval) => hasAppliedRemoval,
    confirmDeletion: async () => {},
  };
}
