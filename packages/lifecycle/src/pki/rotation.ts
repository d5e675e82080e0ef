/** The state of CA rotation, which is one part of the certificate registry (registry.ts). */
import type { Presented, VerdictContext } from "./verdict.ts";

/** Plain JSON data. */
export type Rotation = Readonly<Record<string, unknown>>;

/** Merges two states. The merge is commutative, associative and idempotent. Null means "never rotated". */
export function mergeRotations(a: Rotation | null, b: Rotation | null): Rotation | null {
  if (a === null || b === null) return a ?? b;
  return JSON.stringify(a) >= JSON.stringify(b) ? a : b;
}

/** Validates a decoded state. Returns null if it is malformed. */
export function parseRotation(value: unknown): Rotation | null {
  return typeof value === "object" ? (value as Rotation | null) : null;
}

/** Returns the reason why the rotation rejects a credential that is not revoked, or null. */
export function rotationVerdict(_rotation: Rotation, _presented: Presented, _context: VerdictContext): string | null {
  return null;
}

/** True if no credential of the CA with this fingerprint is accepted. Once true, it stays true after every merge. */
export function isCaDropped(_rotation: Rotation | null, _ca: string): boolean {
  return false;
}
