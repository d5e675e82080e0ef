/** The records in the certificate registry (registry.ts), which also describes their IDs and times. */

export type CredentialKind = "client" | "observer" | "member" | "joinToken" | "observerToken";

/** What a certificate or join token says about itself. Fields that do not apply to its kind are empty. */
export interface Presented {
  readonly kind: CredentialKind;
  /** The certificate's serial number, or the join token's ID. */
  readonly serial: string;
  /** The fingerprint of the certificate's public key. */
  readonly key: string;
  /** A client's common name. */
  readonly name: string;
  /** The IP addresses and DNS names of a member or observer. The first is the machine's address. */
  readonly hosts: readonly string[];
  /** The fingerprint of the CA's public key: the trust anchor of the verified chain, or the CA in the join token. */
  readonly ca: string;
  readonly expiresAtMs: number;
  /** The IDs of the recoveries, and of the revocations of its name or address, that its issuer knew, or that a renewal has kept. */
  readonly issuedAfter: readonly string[];
}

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
