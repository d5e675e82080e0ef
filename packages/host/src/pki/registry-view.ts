/** Reads the members, certificates and stored registry that lifecycle/src/pki/certificate-admin.ts needs. */
import { X509Certificate } from "node:crypto";
import { listingOf } from "@quorate/lifecycle/pki/certificate-admin";
import type { ListedMember } from "@quorate/lifecycle/pki/credential-listing";
import { isUnrecordedOldClient } from "@quorate/lifecycle/pki/old-clients";
import type { Issued, Registry } from "@quorate/lifecycle/pki/registry";
import type { CertificateListing } from "@quorate/member";
import { idText, type Member, parseUrl } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import { readCachedMemberList } from "../data-directory/member-list-cache.ts";
import { couldNotLook } from "../system/file-lookup.ts";
import { BuiltInCa } from "./built-in-ca.ts";
import { keyFingerprintOf } from "./ca-certificates.ts";
import { issuedOf, presentedOf } from "./certificate-facts.ts";

/** Returns the members with their keys. The registry has the key of each member that another one has dialed. */
export function listedMembers(
  members: readonly Member[],
  selfId: bigint,
  registry: Registry,
  { ownCertificate }: BuiltInCa,
): ListedMember[] {
  return members.map(({ id, name, peerUrls }) => {
    const recorded = registry
      .recordsOf("member")
      .filter(({ memberId }) => memberId === idText(id))
      .sort((a, b) => a.expiresAtMs - b.expiresAtMs)
      .at(-1);
    const key = id === selfId && ownCertificate !== null ? keyFingerprintOf(ownCertificate) : (recorded?.id ?? null);
    return { id: idText(id), name, hosts: peerUrls.map((url) => parseUrl(url).host), key };
  });
}

/**
 * Returns the record of a PEM certificate. Null if it is malformed, is a CA's, or `ca` has not signed it. Throws the
 * system's error if the CA's files cannot be read.
 */
export function inspectCertificate(pem: string, ca: BuiltInCa, nowMs: number): Issued | null {
  try {
    const certificate = new X509Certificate(pem);
    const signer = certificate.ca ? null : ca.signerOf(pem);
    return signer === null ? null : { ...issuedOf(certificate, signer, nowMs), isDiscovered: true };
  } catch (error) {
    throwIfBroken(error);
    if (couldNotLook(error)) throw error;
    return null;
  }
}

/**
 * Lists the registry as it is stored in a data directory, whether or not the member runs, and looks up the PEM
 * `certificates`. Throws a user-facing Error if the registry is lost or unreadable.
 */
export function storedListing(dataDirectory: string, certificates: readonly string[]): CertificateListing {
  const ca = new BuiltInCa(`${dataDirectory}/authority`);
  const registry = ca.registry.read();
  const cached = readCachedMemberList(dataDirectory);
  const members = listedMembers(cached?.members ?? [], cached?.memberId ?? 0n, registry, ca);
  const nowMs = Date.now();
  // The IDs of removed members are in the database. Only members that have joined get their ID recorded with a name.
  const isRemoved = (id: string): boolean =>
    registry.issued.some(({ memberId, name }) => memberId === id && name !== "");
  const lookups = certificates.map((pem) => inspectCertificate(pem, ca, nowMs));
  return listingOf({ registry, members, isRemoved, nowMs }, lookups, false);
}

/**
 * True if an old CA has signed the client certificate, and the registry neither recorded its issuance nor saw it before
 * the rotation. An attacker with the old CA key may then have issued it. Throws a user-facing Error if the registry is lost.
 */
export function mayBeForged(dataDirectory: string, certificate: X509Certificate): boolean {
  const ca = new BuiltInCa(`${dataDirectory}/authority`);
  const signer = ca.signerOf(certificate.toString()) ?? "";
  return isUnrecordedOldClient(ca.registry.read(), presentedOf(certificate, signer));
}
