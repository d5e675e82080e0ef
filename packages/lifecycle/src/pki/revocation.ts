/** Adds revocations to the certificate registry, within its limit. */
import { assert } from "@quorate/platform";
import type { Registry, Revocation, RevocationTarget } from "./registry.ts";

/** The registry cannot do what was asked, and is unchanged. The message is one sentence for the operator. */
export class RegistryRefusal extends Error {
  readonly kind = "RegistryRefusal";
}

/** The maximum number of revocations. Voters that revoke at the same moment can exceed it by their last requests. */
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
 * is already revoked keeps its revocation. Throws {@link RegistryRefusal} if there is no room.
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
  return { registry: grown === registry ? registry : withinLimit(grown, nowMs), revocations };
}

/**
 * Sheds as few revocations of expired credentials as the limit requires. If this machine's clock is fast, the shed
 * credentials stay rejected through {@link Registry.shedUntilMs}. So do all others that expire before them, which is why
 * nothing is shed without need.
 */
function withinLimit(registry: Registry, nowMs: number): Registry {
  const excess = registry.revocations.length - REVOCATIONS_MAX;
  if (excess <= 0) return registry;
  const expiries = registry.revocations.flatMap(({ expiresAtMs }) => expiresAtMs ?? []).sort((a, b) => a - b);
  const shedUntilMs = expiries[excess - 1];
  if (shedUntilMs === undefined || shedUntilMs >= nowMs) {
    throw new RegistryRefusal(
      `the list of revocations is full (${REVOCATIONS_MAX} entries): "quorate cluster certificates --rotate-ca --drop-old-clients" sheds those of clients`,
    );
  }
  const shed = registry.with({ shedUntilMs });
  assert(shed.revocations.length <= REVOCATIONS_MAX, "shedding makes room for the new revocations");
  return shed;
}
