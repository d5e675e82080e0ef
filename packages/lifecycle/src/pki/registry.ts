/**
 * The certificate registry of a cluster with the built-in CA: what was issued, what is revoked, and the state of CA
 * rotation. It is kept outside Raft and the database (docs/internals/decisions/0015-certificate-registry.md).
 *
 * A registry is a state-based CRDT. {@link Registry.merge} is commutative, associative and idempotent, so machines
 * converge in whatever order they exchange registries, and merging an older copy never takes anything back.
 *
 * Invariants:
 * - A credential that one registry rejects is rejected by every registry that has merged it. A revocation is evicted
 *   ("shed") only when another rule covers its credential: {@link Registry.shedUntilMs}, or the drop of its CA.
 * - Records and fields of later releases pass through unchanged.
 *
 * All IDs and fingerprints are lower-case hexadecimal. All times are in milliseconds since 1970.
 */
import { canonicalJson } from "./canonical-json.ts";
import { isCaDropped, mergeRotations, type Rotation } from "./rotation.ts";

export type CredentialKind = "client" | "observer" | "member" | "joinToken" | "observerToken";

/** The record of an issued certificate or join token. It holds no secret. */
export interface Issued {
  readonly kind: CredentialKind;
  /**
   * The serial number of a client certificate, the ID of a join token, or the key fingerprint of an observer or member.
   * Observers and members keep their key when they renew, so each has one record, which describes its latest
   * certificate.
   */
  readonly id: string;
  /** A client's common name, or an observer's --name. Empty if there is none or it is unknown. */
  readonly name: string;
  /** The fingerprint of the issuing CA's public key. */
  readonly ca: string;
  readonly expiresAtMs: number;
  /** When this record was made. It is the time of issuance unless `isDiscovered` is set. */
  readonly recordedAtMs: number;
  /** For certificates: the serial number. */
  readonly serial?: string;
  /** For certificates: the fingerprint of the public key. */
  readonly key?: string;
  /** For observers and members: the certificate's IP addresses and DNS names. The first is the machine's address. */
  readonly hosts?: readonly string[];
  /** For observers: the addresses in earlier certificates for the same key, oldest first. */
  readonly formerAddresses?: readonly string[];
  /** For observers and members: the ID of the join token with which the key was first certified. */
  readonly token?: string;
  /** For join tokens of members: the ID that the new member gets. */
  readonly memberId?: string;
  /** The IDs of the revocations that the certificate was issued after; see {@link RevocationTarget}. */
  readonly issuedAfter?: readonly string[];
  /** True if the issuer left no record, as earlier releases do, and the certificate was recorded when it was used. */
  readonly isDiscovered?: boolean;
}

/**
 * What a revocation covers:
 *
 * - "name": every client certificate with this common name.
 * - "address": every observer certificate whose first host is this address.
 * - "key": every certificate for the public key with this fingerprint.
 * - "serial": the client certificate with this serial number.
 * - "token": the join token with this ID.
 *
 * A name or address can be used again. A certificate lists the IDs of the revocations of its name or address that its
 * issuer knew, and those do not cover it. No clock takes part in that decision.
 */
export interface RevocationTarget {
  readonly kind: "name" | "address" | "key" | "serial" | "token";
  readonly value: string;
  /** For "serial" and "token": when the credential expires, after which the revocation may be shed. Default: never. */
  readonly expiresAtMs?: number;
  /** Says in listings whose credential it is, such as "observer edge-1". */
  readonly label?: string;
}

export interface Revocation extends RevocationTarget {
  /** A random ID. */
  readonly id: string;
  /** For display only. */
  readonly revokedAtMs: number;
  /** The user who revoked the credential, for display only. */
  readonly by: string;
  /**
   * The CAs that may have issued a covered credential. The revocation is shed when all of them are dropped, unless it
   * names a key or an address, because a rotation may have pinned that machine.
   */
  readonly cas: readonly string[];
  /** The IDs of earlier revocations of the same name or address, which cover nothing that this one does not. */
  readonly supersedes?: readonly string[];
}

export interface RegistryParts {
  readonly issued: readonly Issued[];
  readonly revocations: readonly Revocation[];
  /**
   * Revocations of client certificates and join tokens that expire at or before this time have been shed. All such
   * credentials are rejected, whatever the local clock says.
   */
  readonly shedUntilMs: number;
  /** Null if the CA has never been rotated. */
  readonly rotation: Rotation | null;
  /** The top-level fields of later releases. */
  readonly unknown: Readonly<Record<string, unknown>>;
}

/**
 * The maximum number of records of each {@link CredentialKind}. Beyond it, those that expire first are shed. Revoking
 * needs no record, so a full list cannot prevent it.
 */
export const ISSUED_MAX = 4000;

const NO_PARTS: RegistryParts = { issued: [], revocations: [], shedUntilMs: 0, rotation: null, unknown: {} };

/** An immutable registry. Its lists are sorted, so equal registries have equal encodings. */
export class Registry implements RegistryParts {
  static readonly EMPTY: Registry = new Registry(NO_PARTS);

  readonly issued: readonly Issued[];
  readonly revocations: readonly Revocation[];
  readonly shedUntilMs: number;
  readonly rotation: Rotation | null;
  readonly unknown: Readonly<Record<string, unknown>>;
  #issuedById: Map<string, Issued> | null = null;
  #liveByTarget: Map<string, Revocation[]> | null = null;

  private constructor({ issued, revocations, shedUntilMs, rotation, unknown }: RegistryParts) {
    this.issued = issued;
    this.revocations = revocations;
    this.shedUntilMs = shedUntilMs;
    this.rotation = rotation;
    this.unknown = unknown;
  }

  /** Returns the union of both registries. Returns this very object if `other` adds nothing. */
  merge(other: RegistryParts): Registry {
    const rotation = mergeRotations(this.rotation, other.rotation);
    const shedUntilMs = Math.max(this.shedUntilMs, other.shedUntilMs);
    const isNeeded = ({ kind, expiresAtMs, cas }: Revocation): boolean =>
      (expiresAtMs === undefined || expiresAtMs > shedUntilMs) &&
      (kind === "key" || kind === "address" || cas.length === 0 || !cas.every((ca) => isCaDropped(rotation, ca)));
    const issued = mergeIssued(this.issued, other.issued);
    const revocations = mergeRevocations(this.revocations.filter(isNeeded), other.revocations.filter(isNeeded));
    const unknown = mergeUnknown(this.unknown, other.unknown);
    const isSame =
      hasSameItems(issued, this.issued) &&
      hasSameItems(revocations, this.revocations) &&
      shedUntilMs === this.shedUntilMs &&
      canonicalJson([rotation, unknown]) === canonicalJson([this.rotation, this.unknown]);
    return isSame ? this : new Registry({ issued, revocations, shedUntilMs, rotation, unknown });
  }

  /** Merges the given parts. */
  with(parts: Partial<RegistryParts>): Registry {
    return this.merge({ ...NO_PARTS, ...parts });
  }

  /** True if merging `other` would change nothing. */
  includes(other: Registry): boolean {
    return this.merge(other) === this;
  }

  /** Returns the parts that decide which credentials are accepted, which is all that an observer needs. */
  withoutIssued(): Registry {
    return this.issued.length === 0 ? this : new Registry({ ...this, issued: [] });
  }

  find(kind: CredentialKind, id: string): Issued | undefined {
    this.#issuedById ??= new Map(this.issued.map((each) => [`${each.kind} ${each.id}`, each]));
    return this.#issuedById.get(`${kind} ${id}`);
  }

  /** Returns the revocations of this target that no other supersedes. */
  liveRevocations(kind: RevocationTarget["kind"], value: string): readonly Revocation[] {
    if (this.#liveByTarget === null) {
      const superseded = new Set(this.revocations.flatMap(({ supersedes }) => supersedes ?? []));
      const live = this.revocations.filter(({ id }) => !superseded.has(id));
      this.#liveByTarget = groupBy(live, (each) => `${each.kind} ${each.value}`);
    }
    return this.#liveByTarget.get(`${kind} ${value}`) ?? [];
  }

  /** Returns the IDs that a new certificate for this client name or observer address must list in order to be valid. */
  liveRevocationIds(kind: RevocationTarget["kind"], value: string): string[] {
    return this.liveRevocations(kind, value).map(({ id }) => id);
  }
}

function mergeIssued(own: readonly Issued[], others: readonly Issued[]): Issued[] {
  const compare = (a: Issued, b: Issued): number =>
    a.expiresAtMs - b.expiresAtMs ||
    // A client certificate is immutable, so its issuer's record says more than a later sighting does.
    (a.kind === "client" ? Number(b.isDiscovered === true) - Number(a.isDiscovered === true) : 0) ||
    a.recordedAtMs - b.recordedAtMs ||
    compareJson(a, b);
  const all = greatestOfEach([...own, ...others], ({ kind, id }) => `${kind} ${id}`, compare);
  all.sort((a, b) => compareText(a.kind, b.kind) || a.expiresAtMs - b.expiresAtMs || compareText(a.id, b.id));
  return [...groupBy(all, ({ kind }) => kind).values()].flatMap((records) => records.slice(-ISSUED_MAX));
}

function mergeRevocations(own: readonly Revocation[], others: readonly Revocation[]): Revocation[] {
  return greatestOfEach([...own, ...others], ({ id }) => id, compareJson).sort((a, b) => compareText(a.id, b.id));
}

/** This release cannot know how a later one merges its fields, so it keeps the greater encoding of each. */
function mergeUnknown(own: RegistryParts["unknown"], others: RegistryParts["unknown"]): RegistryParts["unknown"] {
  const fields = [...Object.entries(own), ...Object.entries(others)];
  return Object.fromEntries(greatestOfEach(fields, ([name]) => name, compareJson));
}

/** Keeps the greatest item for each key, and the first of equal items. */
function greatestOfEach<T>(items: readonly T[], keyOf: (item: T) => string, compare: (a: T, b: T) => number): T[] {
  const greatest = new Map<string, T>();
  for (const item of items) {
    const key = keyOf(item);
    const known = greatest.get(key);
    if (known === undefined || (item !== known && compare(item, known) > 0)) greatest.set(key, item);
  }
  return [...greatest.values()];
}

function groupBy<T>(items: readonly T[], keyOf: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const key = keyOf(item);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, [item]);
    else group.push(item);
  }
  return groups;
}

function hasSameItems<T>(a: readonly T[], b: readonly T[]): boolean {
  return a.length === b.length && a.every((item, at) => item === b[at]);
}

function compareJson(a: unknown, b: unknown): number {
  // Nearly all compared records are copies of each other, which is much faster to show than their order.
  return isSameJson(a, b) ? 0 : compareText(canonicalJson(a), canonicalJson(b));
}

function isSameJson(a: unknown, b: unknown): boolean {
  if (typeof a !== "object" || typeof b !== "object" || a === null || b === null) return a === b;
  const [left, right] = [a, b] as [Record<string, unknown>, Record<string, unknown>];
  const names = Object.keys(left);
  return (
    Array.isArray(a) === Array.isArray(b) &&
    names.length === Object.keys(right).length &&
    names.every((name) => Object.hasOwn(right, name) && isSameJson(left[name], right[name]))
  );
}

function compareText(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
