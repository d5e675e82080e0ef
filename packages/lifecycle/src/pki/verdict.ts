/**
 * Decides whether the certificate registry admits a credential. Every port, both directions of a connection, the join
 * service and the commands ask this one function. The caller has verified the credential's signature.
 */
import type { Issued, Presented, Revocation } from "./registry-records.ts";
import { type Rotation, recoveryIdsOf, rotationVerdict } from "./rotation.ts";

/** The part of a registry (registry.ts) that decides. A merge asks for verdicts too, so this file cannot import it. */
interface Rules {
  readonly shedUntilMs: number;
  readonly rotation: Rotation | null;
  liveRevocations(kind: Revocation["kind"], value: string): readonly Revocation[];
  liveRevocationIds(kind: Revocation["kind"], value: string): string[];
}

export type { Presented };

/** Returns one sentence that says why the credential is rejected, or null if it is admitted. */
export function verdictOf(registry: Rules, presented: Presented): string | null {
  if (revocationOf(registry, presented) !== null) return `${subjectOf(presented)} has been revoked`;
  // Observers renew expired certificates, and members are revoked only by key, so shedding concerns neither.
  const isSheddable = presented.kind !== "observer" && presented.kind !== "member";
  if (isSheddable && presented.expiresAtMs <= registry.shedUntilMs) return `${subjectOf(presented)} has expired`;
  return registry.rotation === null ? null : rotationVerdict(registry.rotation, presented);
}

/** Returns a revocation that covers the credential, or null. */
export function revocationOf(registry: Rules, presented: Presented): Revocation | null {
  const { kind, serial, key, name, hosts, issuedAfter } = presented;
  if (kind === "joinToken" || kind === "observerToken") return registry.liveRevocations("token", serial)[0] ?? null;
  const covering = [
    ...registry.liveRevocations("key", key),
    ...registry.liveRevocations("serial", serial),
    ...[
      ...(kind === "client" ? registry.liveRevocations("name", name) : []),
      ...(kind === "observer" ? registry.liveRevocations("address", hosts[0] ?? "") : []),
    ].filter(({ id }) => !issuedAfter.includes(id)),
  ];
  return covering[0] ?? null;
}

/** Returns the IDs of revocations and recoveries that a new certificate of the CA `ca` for the client `name` lists. */
export function clientIssuedAfter(registry: Rules, name: string, ca: string): string[] {
  return [...registry.liveRevocationIds("name", name), ...recoveryIdsOf(registry.rotation, ca)];
}

/**
 * Returns the revocation IDs that a new certificate for an observer at this address lists. `previous` is the admitted
 * certificate that it renews, or null.
 *
 * A renewal for the same address keeps the IDs of `previous`. The issuer may not have heard of those revocations, and
 * every machine that has one would reject a certificate without its ID.
 */
export function observerIssuedAfter(registry: Rules, address: string, previous: Presented | null): string[] {
  const kept = previous?.hosts[0] === address ? previous.issuedAfter : [];
  return [...new Set([...kept, ...registry.liveRevocationIds("address", address)])];
}

/** Returns the credential that a record describes, so that a listing can show its verdict. */
export function presentedOf(issued: Issued): Presented {
  const { kind, id, name, ca, expiresAtMs, serial = id, key = "", hosts = [], issuedAfter = [] } = issued;
  return { kind, serial, key, name, hosts, ca, expiresAtMs, issuedAfter };
}

function subjectOf({ kind, name }: Presented): string {
  if (kind === "client") return `the client certificate of ${JSON.stringify(name)}`;
  return kind === "observer" || kind === "member" ? `the ${kind}'s certificate` : "the join token";
}
