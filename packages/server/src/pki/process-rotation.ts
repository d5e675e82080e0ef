/** The part of CA rotation that a process runs, which differs between a member and an observer. */
import { MemberRotation, type MemberRotationDeps } from "./member-rotation.ts";
import { startObserverRotation } from "./observer-rotation.ts";

/** An observer has no routes, no report and no CA key. */
export type ProcessRotation = Pick<MemberRotation, "start"> & Partial<MemberRotation>;

/** `observer` is null on a member. Nothing is written before `start`. */
export function rotationOf(
  observer: { renewCertificate(): Promise<void> } | null,
  deps: MemberRotationDeps,
): ProcessRotation {
  if (observer === null) return new MemberRotation(deps);
  return {
    start: (intervals) => startObserverRotation({ ...deps, renew: () => observer.renewCertificate() }, intervals),
  };
}
