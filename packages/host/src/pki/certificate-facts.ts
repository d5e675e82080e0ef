/**
 * Extracts the fields of certificates that the certificate registry checks
 * (lifecycle/src/pki/verdict.ts).
 */

import type { X509Certificate } from "node:crypto";
import type { CaFiles } from "@quorate/lifecycle/pki/ca-files";
import { makeRoom, recordFor } from "@quorate/lifecycle/pki/issuance-records";
import { type Issued, Registry } from "@quorate/lifecycle/pki/registry";
import type { Presented } from "@quorate/lifecycle/pki/verdict";
import { throwIfBroken } from "@quorate/platform";
import { MEMBER_NAME, OBSERVER_NAME } from "../config/address-flag.ts";
import { hostsOf, issuedAfterOf } from "../tls/certificate-extensions.ts";
import { commonNameOf } from "../tls/certificate-verification.ts";
import { keyFingerprintOf } from "./ca-certificates.ts";

/** Describes a certificate of the built-in CA whose key has the fingerprint `ca`. The signature is not verified. */
export function presentedOf(certificate: X509Certificate, ca: string): Presented {
  const { raw, serialNumber, validTo } = certificate;
  const commonName = commonNameOf(raw);
  const kind = commonName === MEMBER_NAME ? "member" : commonName === OBSERVER_NAME ? "observer" : "client";
  return {
    kind,
    serial: serialNumber.toLowerCase(),
    key: keyFingerprintOf(certificate),
    name: kind === "client" ? commonName : "",
    hosts: kind === "client" ? [] : hostsOf(raw),
    ca,
    expiresAtMs: Date.parse(validTo),
    issuedAfter: issuedAfterOf(raw),
  };
}

/** Returns the record of a certificate that was issued at `nowMs`. */
export function issuedOf(certificate: X509Certificate, ca: string, nowMs: number): Issued {
  return recordFor(Registry.EMPTY, presentedOf(certificate, ca), {}, nowMs)!;
}

/**
 * Leaves the record of a credential that a command has issued in the `authority` directory's spool. `registry` is that
 * directory's. Throws RegistryRefusal if it has no room, and the credential must then be discarded. A full or read-only disk
 * does not prevent issuing, because replacing that member takes a join token; the command warns instead.
 */
export function spoolIssued(files: CaFiles, registry: Registry, issued: Issued): void {
  const shedUntilMs = makeRoom(registry, issued.kind, issued.recordedAtMs);
  try {
    files.registry.spool(Registry.EMPTY.with({ issued: [issued], shedUntilMs }));
  } catch (error) {
    throwIfBroken(error);
    const instead = issued.kind === "client" ? "It is listed once it has been used" : "Revoking it takes its text";
    process.stderr.write(`Warning: what was issued could not be recorded (${(error as Error).message}). ${instead}.\n`);
  }
}
