/**
 * Adds revocations to the certificate registry. A credential that exists can always be revoked: their number is limited
 * where they are issued (issuance-records.ts).
 */
import type { Registry, Revocation, RevocationTarget } from "./registry.ts";
import { presentedOf, verdictOf } from "./verdict.ts";

/** The registry cannot do what was asked, and is unchanged. The message is one sentence for the operator. */
export class RegistryRefusal extends Error {
  readonly kind = "RegistryRefusal";
}

/**
 * Beyond this number of revocations, those of expired credentials are shed. It is also the limit on revoked names and
 * addresses beyond which one must have an admitted certificate on record, because anyone can make up more of them.
 */
export const REVOCATIONS_MAX = 10_000;
/** The maximum length of a revocation's value, label and author. */
const TEXT_MAX = 1024;

export interface RevocationContext {
  readonly by: string;
  readonly nowMs: number;
  /** See {@link Revocation.cas}. */
  readonly cas: readonly string[];
  /** Returns a random ID. */
  newId(): string;
}

/**
 * Returns the registry with the targets revoked, and one revocation for each target. A key, serial number or token that
 * is already revoked keeps its revocation. Throws {@link RegistryRefusal} for a name beyond {@link REVOCATIONS_MAX}.
 */
export function planRevocation(
  registry: Registry,
  targets: readonly RevocationTarget[],
  { by, nowMs, cas, newId }: RevocationContext,
): { readonly registry: Registry; readonly revocations: readonly Revocation[] } {
  const revocations = targets.map(({ kind, value, expiresAtMs, label }): Revocation => {
    if (value === "" || value.length > TEXT_MAX) {
      throw new RegistryRefusal(`what is revoked must have a name of 1 to ${TEXT_MAX} characters`);
    }
    const earlier = registry.liveRevocations(kind, value);
    const isReusable = kind === "name" || kind === "address";
    if (!isReusable && earlier[0] !== undefined) return earlier[0];
    if (isReusable) requireRoomForName(registry, kind, value);
    return {
      id: newId(),
      kind,
      value,
      revokedAtMs: nowMs,
      by: by.slice(0, TEXT_MAX),
      cas,
      ...(label === undefined ? {} : { label: label.slice(0, TEXT_MAX) }),
      ...((kind === "serial" || kind === "token") && expiresAtMs !== undefined ? { expiresAtMs } : {}),
      ...(earlier.length === 0 ? {} : { supersedes: earlier.map(({ id }) => id) }),
    };
  });
  const grown = registry.with({ revocations });
  return {
    registry: withExpiredShed(grown, grown.revocations.length - registry.revocations.length, nowMs),
    revocations,
  };
}

/** False if the list of such revocations is full, and no valid certificate with this name or address is on record. */
export function hasRoomForName(registry: Registry, kind: "name" | "address", value: string): boolean {
  if (registry.revocations.length < REVOCATIONS_MAX) return true;
  if (registry.revocations.filter((each) => each.kind === kind).length < REVOCATIONS_MAX) return true;
  return registry
    .recordsOf(kind === "name" ? "client" : "observer")
    .some(
      (each) =>
        (kind === "name" ? each.name : each.hosts?.[0]) === value && verdictOf(registry, presentedOf(each)) === null,
    );
}

function requireRoomForName(registry: Registry, kind: "name" | "address", value: string): void {
  if (hasRoomForName(registry, kind, value)) return;
  throw new RegistryRefusal(
    `nothing was revoked: no valid certificate with this ${kind} is on record, and the list is full (${REVOCATIONS_MAX} revocations by ${kind}). Give the certificate's file, or repeat the command once the certificate has been used`,
  );
}

/**
 * Sheds revocations of expired credentials beyond the limit, but no more than were added. If this machine's clock is fast,
 * the shed credentials stay rejected through {@link Registry.shedUntilMs}. So do all others that expire before them, which
 * is why nothing is shed without need.
 */
function withExpiredShed(registry: Registry, addedCount: number, nowMs: number): Registry {
  const excess = Math.min(addedCount, registry.revocations.length - REVOCATIONS_MAX);
  if (excess <= 0) return registry;
  const expired = registry.revocations.map(({ expiresAtMs = nowMs }) => expiresAtMs).filter((each) => each < nowMs);
  const shedUntilMs = Float64Array.from(expired).sort().slice(0, excess).at(-1);
  return shedUntilMs === undefined ? registry : registry.with({ shedUntilMs });
}
