/**
 * The state of CA rotation, which is one part of the certificate registry (registry.ts), and its part of the verdict on
 * a credential. docs/internals/decisions/0016-ca-rotation.md explains the design.
 *
 * An attacker with an old CA's key can issue any certificate of that CA. So from the start of a rotation, an old CA vouches
 * only for clients, until they are dropped. Members and observers with old certificates are recognized by their pinned
 * public keys instead.
 *
 * Invariant: every field only grows in a merge, so no phase moves backwards and no removed member's pin comes back.
 */
import { assert } from "@quorate/platform";
import { canonicalJson } from "./canonical-json.ts";
import type { Presented } from "./registry-records.ts";

export const Phase = {
  /** The new CA is trusted, and voters fetch its key. The old CA still issues client certificates. */
  Trust: 1,
  /** A majority of voters have the new key. Each voter replaces the old key with it, and certificates are reissued. */
  Reissue: 2,
  /** A majority of voters, and all connected ones, have deleted the old key. */
  Retired: 3,
  /** Client certificates of all earlier CAs are rejected. */
  Dropped: 4,
} as const;

/** How far a member has come in a rotation. */
export const Progress = {
  /** It trusts the new CA, and a voter also has the new key on disk. */
  Trusts: 1,
  /** It has a certificate of the new CA, and has deleted the old key. */
  Reissued: 2,
  /** It was removed from the cluster, so its pin is void. */
  Removed: 3,
} as const;

/** Binds a member to the public key with which it may keep using a certificate of an old CA. */
export interface MemberPin {
  readonly id: string;
  readonly name: string;
  readonly peerUrl: string;
  /** The fingerprint of its public key. */
  readonly key: string;
}

/** The part of a rotation that is fixed when it begins. The new CA's key signs it. */
export interface RotationPlan {
  /** 1 for the cluster's first rotation. Rotations that begin at the same time on two voters have the same number. */
  readonly generation: number;
  /** The new CA's self-signed certificate, as PEM. */
  readonly certificate: string;
  /** The cluster's first CA. */
  readonly origin: Ca;
  /** The cluster to which the members' IDs belong. Disaster recovery changes all IDs, but no keys. */
  readonly clusterId: string;
  readonly members: readonly MemberPin[];
  /** The key fingerprints of the observers. */
  readonly observers: readonly string[];
  /** For display only. */
  readonly startedAtMs: number;
}

export interface CaRotation {
  readonly plan: RotationPlan;
  readonly signature: string;
  /** The new CA's cross-certificates as PEM, by the fingerprint of the earlier CA that signed each. */
  readonly crossCertificates: Readonly<Record<string, string>>;
  /** A value of {@link Phase}. */
  readonly phase: number;
  /** Values of {@link Progress}, by member ID. */
  readonly progress: Readonly<Record<string, number>>;
  /** True once a command has shown the outcome. Until then, running the command again resumes this rotation. */
  readonly isReported?: boolean;
}

/** A current or former voter that has, or may have, a CA's key. */
export interface KeyHolder {
  readonly name: string;
  /** The fingerprint of its own public key; empty if it is unknown. */
  readonly key: string;
  /** True if it confirmed, when it was removed, that it had deleted the CA key. */
  readonly hasDeleted: boolean;
}

/** Plain JSON data. IDs and fingerprints are lower-case hexadecimal. */
export interface Rotation {
  /** By the fingerprint of the new CA. */
  readonly rotations: Readonly<Record<string, CaRotation>>;
  /** By CA fingerprint, then by member ID. */
  readonly keyHolders: Readonly<Record<string, Readonly<Record<string, KeyHolder>>>>;
  /** The CAs that a machine outside the cluster has shown to succeed one of ours, each with that one ({@link missedRotationOf}). */
  readonly successors?: Readonly<Record<string, string>>;
  /** A random ID for each recovery that may have missed a rotation, with the CA that it kept (recovered-ca.ts). */
  readonly recoveries?: Readonly<Record<string, string>>;
}

export const NO_ROTATION: Rotation = { rotations: {}, keyHolders: {} };

export interface Ca {
  readonly fingerprint: string;
  /** Self-signed, as PEM. */
  readonly certificate: string;
}

export type NewCa = Ca & CaRotation;

/** The CAs of a cluster that has begun at least one rotation. */
export interface CaSuccession {
  /** The CA of the latest rotation. */
  readonly latest: NewCa;
  /** The earlier CAs that have issued certificates, newest first. The last one is the cluster's first CA. */
  readonly earlier: readonly (Ca | NewCa)[];
  /** The CA that issues certificates: `latest` from {@link Phase.Reissue} on, and `earlier[0]` until then. */
  readonly issuer: Ca | NewCa;
  /** The newest CA whose rotation has reached {@link Phase.Retired}, or the first CA. No older key may sign a new CA. */
  readonly settled: Ca | NewCa;
}

/** Merges two states. The merge is commutative, associative and idempotent. Null is the empty state. */
export function mergeRotations(a: Rotation | null, b: Rotation | null): Rotation | null {
  if (a === null || b === null) return a ?? b;
  const merged = join(a, b) as Rotation;
  for (const [ca, { phase, progress }] of [a, b].flatMap(({ rotations }) => Object.entries(rotations))) {
    const result = merged.rotations[ca]!;
    assert(result.phase >= phase, "no phase of a rotation moves backwards");
    for (const id in progress) assert(result.progress[id]! >= progress[id]!, "no member's progress moves backwards");
  }
  return merged;
}

/**
 * Merges objects field by field, which also keeps the fields of later releases. Of other values it keeps the greater:
 * numbers by value, and the rest by their JSON, where "true" follows "false". Returns `a` itself if `b` adds nothing.
 */
function join(a: unknown, b: unknown): unknown {
  if (a === b) return a;
  if (isObject(a) && isObject(b)) {
    const fields = new Map(Object.entries(a));
    for (const [name, value] of Object.entries(b)) fields.set(name, fields.has(name) ? join(a[name], value) : value);
    const isSame = [...fields].every(([name, value]) => Object.hasOwn(a, name) && a[name] === value);
    return isSame ? a : Object.fromEntries(fields);
  }
  if (typeof a === "number" && typeof b === "number") return Math.max(a, b);
  const rankOf = (value: unknown): number => (isObject(value) ? 2 : typeof value === "number" ? 1 : 0);
  if (rankOf(a) !== rankOf(b)) return rankOf(a) > rankOf(b) ? a : b;
  return canonicalJson(a) >= canonicalJson(b) ? a : b;
}

/** Validates a decoded state. Returns null if it is malformed. */
export function parseRotation(value: unknown): Rotation | null {
  const isPin = (pin: unknown): boolean => isObject(pin) && [pin.id, pin.name, pin.peerUrl, pin.key].every(isText);
  const isPlan = (plan: unknown): boolean =>
    isObject(plan) &&
    isObject(plan.origin) &&
    [plan.generation, plan.startedAtMs].every(Number.isFinite) &&
    [plan.certificate, plan.clusterId, plan.origin.fingerprint, plan.origin.certificate].every(isText) &&
    Array.isArray(plan.members) &&
    plan.members.every(isPin) &&
    Array.isArray(plan.observers) &&
    plan.observers.every(isText);
  const isRotation = (each: unknown): boolean =>
    isObject(each) &&
    isPlan(each.plan) &&
    isText(each.signature) &&
    Number.isFinite(each.phase) &&
    isMapOf(each.crossCertificates, isText) &&
    isMapOf(each.progress, Number.isFinite);
  const isHolder = (each: unknown): boolean =>
    isObject(each) && isText(each.name) && isText(each.key) && typeof each.hasDeleted === "boolean";
  const isValid =
    isObject(value) &&
    isMapOf(value.rotations, isRotation) &&
    [value.successors, value.recoveries].every((each) => isMapOf(each ?? {}, isText)) &&
    isMapOf(value.keyHolders, (holders) => isMapOf(holders, isHolder));
  return isValid ? (value as unknown as Rotation) : null;
}

/** Returns the rotations of the cluster to which the CA `ca` belongs, oldest first. */
export function rotationsOf(state: Rotation | null, ca: string): NewCa[] {
  const all = Object.entries(state?.rotations ?? {}).map(([fingerprint, each]) => ({
    ...each,
    fingerprint,
    certificate: each.plan.certificate,
  }));
  const origin = all.find(({ fingerprint }) => fingerprint === ca)?.plan.origin.fingerprint ?? ca;
  return all.filter(({ plan }) => plan.origin.fingerprint === origin).sort(compareCas);
}

/** Orders the CAs of rotations from the oldest to the newest. */
export function compareCas(a: Pick<NewCa, "fingerprint" | "plan">, b: Pick<NewCa, "fingerprint" | "plan">): number {
  return (
    a.plan.generation - b.plan.generation ||
    Number(a.fingerprint > b.fingerprint) - Number(a.fingerprint < b.fingerprint)
  );
}

/**
 * Returns the succession to which the CA `ca` belongs, or null if no rotation of it has begun.
 *
 * Two rotations that begin at the same time count as consecutive ones, ordered by their fingerprints. A rotation that
 * no CA since the last settled one has cross-signed is void: it began on a partitioned voter, or with a stolen key.
 */
export function successionOf(state: Rotation | null, ca: string): CaSuccession | null {
  const rotations = rotationsOf(state, ca);
  const origin = rotations[0]?.plan.origin;
  if (origin === undefined) return null;
  const valid: NewCa[] = [];
  let signers: (Ca | NewCa)[] = [origin];
  for (const each of rotations) {
    if (!signers.some(({ fingerprint }) => fingerprint in each.crossCertificates)) continue;
    valid.unshift(each);
    signers = each.phase >= Phase.Retired ? [each] : [...signers, each];
  }
  const [latest, ...others] = valid;
  if (latest === undefined) return null;
  const hasIssued = ({ fingerprint, phase }: NewCa): boolean =>
    phase >= Phase.Reissue || valid.some(({ crossCertificates }) => fingerprint in crossCertificates);
  const earlier = [...others.filter(hasIssued), origin];
  return { latest, earlier, issuer: latest.phase >= Phase.Reissue ? latest : earlier[0]!, settled: signers[0]! };
}

/** Returns the reason why the rotation rejects a credential that is not revoked, or null. */
export function rotationVerdict(state: Rotation, presented: Presented): string | null {
  const { kind, ca, key, name } = presented;
  if (kind === "client" && mayBeDropped(state, presented)) {
    return `the client certificate of ${JSON.stringify(name)} was revoked by a rotation of the CA that a recovery has missed; "quorate cluster client" issues a new one`;
  }
  const latest = successionOf(state, ca)?.latest;
  if (latest === undefined || latest.fingerprint === ca) return null;
  if (kind === "joinToken" || kind === "observerToken")
    return "the join token was revoked by a rotation of the CA; create a new one";
  if (kind === "member") {
    return pinsOf(latest, key).length > 0 ? null : "the member's certificate was revoked by a rotation of the CA";
  }
  if ((kind === "observer" && latest.plan.observers.includes(key)) || !isCaDropped(state, ca)) return null;
  const subject =
    kind === "client" ? `the client certificate of ${JSON.stringify(name)}` : "the observer's certificate";
  return `${subject} was revoked by a rotation of the CA`;
}

/**
 * Returns why an observer's certificate must not be renewed, or null. `issuer` is the CA that would sign the new one. An
 * observer that is not pinned is tolerated like an old client, but an old key may have forged its certificate.
 */
export function renewalVerdict(state: Rotation | null, { ca, key }: Presented, issuer: string): string | null {
  const latest = successionOf(state, issuer)?.latest;
  if (ca === (latest?.fingerprint ?? issuer) || latest?.plan.observers.includes(key) === true) return null;
  return "the observer was not known when the CA was rotated: start it with a new join token";
}

/** Returns the fingerprint of the newest CA of the cluster to which the CA `ca` belongs. */
export function latestCaOf(state: Rotation | null, ca: string): string {
  return successionOf(state, ca)?.latest.fingerprint ?? ca;
}

/**
 * Returns what to merge into `state` if a verified chain shows a rotation that it lacks; otherwise null. `chain` has the
 * fingerprints of the chain's CAs, the leaf's issuer first. Only a CA that our newest has signed counts, so a retired
 * key cannot lock out any client. The exception is a CA that a recovery has kept, until it is dropped: a recovery advises
 * a rotation at once, before any old member returns.
 */
export function missedRotationOf(state: Rotation | null, ownCa: string, chain: readonly string[]): Rotation | null {
  const kept = Object.values(state?.recoveries ?? {}).filter((ca) => !isCaDropped(state, ca));
  for (const ca of [latestCaOf(state, ownCa), ...kept]) {
    const successor = chain[chain.indexOf(ca) - 1];
    if (successor === undefined || successor in (state?.rotations ?? {}) || replacedCasOf(state).includes(ca)) continue;
    return { ...NO_ROTATION, successors: { [successor]: ca } };
  }
  return null;
}

/** True if the cluster trusts a CA that was replaced by a rotation which it has missed. */
export function missesRotation(state: Rotation | null): boolean {
  return replacedCasOf(state).some((ca) => !isCaDropped(state, ca));
}

/** Returns the IDs that a new client certificate of the CA `ca` lists, to show that it was issued after the recoveries. */
export function recoveryIdsOf(state: Rotation | null, ca: string): string[] {
  return Object.entries(state?.recoveries ?? {}).flatMap(([id, kept]) => (kept === ca ? id : []));
}

/** Returns the CAs that a missed rotation has replaced. */
function replacedCasOf(state: Rotation | null): string[] {
  return Object.entries(state?.successors ?? {}).flatMap(([successor, ca]) =>
    successor in state!.rotations ? [] : ca,
  );
}

/**
 * True for a client certificate that a missed rotation may have dropped. A chain does not show whether it has, so all
 * count that were issued before the recovery. Without a recovery none does: the newer CA is then that of a rival cluster.
 */
function mayBeDropped(state: Rotation, { ca, issuedAfter }: Presented): boolean {
  return replacedCasOf(state).some((replaced) => {
    const isCovered = replaced === ca || laterRotations(state, ca).some(({ fingerprint }) => fingerprint === replaced);
    return isCovered && recoveryIdsOf(state, replaced).some((id) => !issuedAfter.includes(id));
  });
}

/** Returns the pins of this key, except those of removed members. */
export function pinsOf({ plan, progress }: CaRotation, key: string): MemberPin[] {
  return plan.members.filter((pin) => pin.key === key && progress[pin.id] !== Progress.Removed);
}

/**
 * True if no client certificate or join token of the CA with this fingerprint is accepted. Once true, it stays true
 * after every merge. Pinned members and observers are still accepted with that CA's certificates.
 */
export function isCaDropped(state: Rotation | null, ca: string): boolean {
  const later = laterRotations(state, ca);
  return later.some(({ phase }) => phase >= Phase.Dropped);
}

function laterRotations(state: Rotation | null, ca: string): NewCa[] {
  const rotations = rotationsOf(state, ca);
  return rotations.slice(rotations.findIndex(({ fingerprint }) => fingerprint === ca) + 1);
}

function isObject(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function isMapOf(value: unknown, isItem: (item: unknown) => boolean): boolean {
  return isObject(value) && Object.values(value).every(isItem);
}

export function isText(value: unknown): value is string {
  return typeof value === "string";
}
