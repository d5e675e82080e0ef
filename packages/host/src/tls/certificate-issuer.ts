/**
 * Creates X.509 certificates (RFC 5280, section 4.1). Node can sign but not encode them, and the few kinds that members
 * need take less code than a library.
 *
 *   Certificate  SEQUENCE { tbsCertificate, algorithm, signature BIT STRING }
 *   tbs          SEQUENCE { [0] 2, serial, algorithm, issuer, validity, subject, public key, [3] extensions }
 *
 * All keys use the curve P-256, which every client and browser supports. The extensions are those that strict verifiers
 * require, such as `openssl verify -x509_strict` and Python 3.13 and later.
 */

import type { KeyObject, X509Certificate } from "node:crypto";
import { addressBytes } from "@quorate/certificates";
import { element, objectId, Tag } from "@quorate/certificates/der";
import { ALWAYS_MS } from "@quorate/lifecycle/pki/renewal";
import { DIRECTORY_ATTRIBUTES, issuedAfterAttribute } from "./certificate-extensions.ts";

/** Bits of the extension "key usage". */
export const KeyUsage = { DigitalSignature: 0x80, KeyEncipherment: 0x20, CertSign: 0x04, CrlSign: 0x02 } as const;

export const Purpose = { Server: "1.3.6.1.5.5.7.3.1", Client: "1.3.6.1.5.5.7.3.2" } as const;

export interface Name {
  readonly organization: string;
  readonly commonName?: string;
}

export interface CertificateContents {
  readonly subject: Name;
  readonly publicKey: KeyObject;
  /**
   * The issuer's current time, in milliseconds since 1970. It is only recorded in the serial number, and does not
   * affect validity.
   */
  readonly issuedAtMs: number;
  /** The expiry time, at most {@link NEVER_MS}. */
  readonly notAfterMs: number;
  /** True if the certificate may sign other certificates. */
  readonly isCa: boolean;
  /** Bits of {@link KeyUsage}. */
  readonly keyUsage: number;
  /** The extended key usages, as values of {@link Purpose}. An empty list allows any purpose. */
  readonly purposes: readonly string[];
  /** The DNS names and IP addresses that the certificate is valid for. */
  readonly hosts: readonly string[];
  /** The IDs of the revocations that do not cover the certificate (certificate-extensions.ts). Default: none. */
  readonly issuedAfter?: readonly string[];
}

/** The name and key that sign a certificate. For a self-signed certificate they are the subject's own. */
export interface Issuer {
  readonly name: Name;
  readonly key: KeyObject;
}

const ECDSA_WITH_SHA256 = element(Tag.Sequence, objectId("1.2.840.10045.4.3.2"));

/** Creates and signs a certificate, and returns it as PEM. */
export function issue(contents: CertificateContents, issuer: Issuer): string {
  const { createPublicKey, sign } = process.getBuiltinModule("node:crypto");
  const tbs = element(
    Tag.Sequence,
    element(Tag.Explicit0, element(Tag.Integer, Buffer.from([2]))),
    element(Tag.Integer, serialOf(contents.issuedAtMs)),
    ECDSA_WITH_SHA256,
    nameOf(issuer.name),
    element(Tag.Sequence, time(ALWAYS_MS), time(contents.notAfterMs)),
    nameOf(contents.subject),
    contents.publicKey.export({ type: "spki", format: "der" }),
    element(Tag.Explicit3, element(Tag.Sequence, ...extensionsOf(contents, createPublicKey(issuer.key)))),
  );
  const certificate = element(Tag.Sequence, tbs, ECDSA_WITH_SHA256, bitString(sign("sha256", tbs, issuer.key)));
  const lines = certificate.toString("base64").replace(/.{64}/g, "$&\n").trimEnd();
  return `-----BEGIN CERTIFICATE-----\n${lines}\n-----END CERTIFICATE-----\n`;
}

/**
 * Creates a serial number: the byte 1, which keeps the DER integer positive and minimal, then 6 bytes of issue time,
 * then 12 random bytes.
 */
function serialOf(issuedAtMs: number): Buffer {
  const serial = process.getBuiltinModule("node:crypto").randomBytes(19);
  serial[0] = 1;
  serial.writeUIntBE(Math.max(0, Math.floor(issuedAtMs)), 1, 6);
  return serial;
}

/**
 * Returns the {@link CertificateContents.issuedAtMs} of a certificate that {@link issue} created, or null for a
 * certificate from an earlier release.
 */
export function issuedAtMsOf({ serialNumber }: X509Certificate): number | null {
  const digits = /^01([0-9A-F]{12})[0-9A-F]{24}$/i.exec(serialNumber)?.[1];
  return digits === undefined ? null : Number.parseInt(digits, 16);
}

function nameOf({ organization, commonName }: Name): Buffer {
  const part = (id: string, value: Buffer): Buffer => element(Tag.Set, element(Tag.Sequence, objectId(id), value));
  return element(
    Tag.Sequence,
    part("2.5.4.10", element(Tag.PrintableString, latin(organization))),
    ...(commonName === undefined ? [] : [part("2.5.4.3", element(Tag.Utf8String, Buffer.from(commonName)))]),
  );
}

function extensionsOf(contents: CertificateContents, issuerKey: KeyObject): Buffer[] {
  const { publicKey, isCa, keyUsage, purposes, hosts, issuedAfter = [] } = contents;
  const isTrue = element(Tag.Boolean, Buffer.from([0xff]));
  const extension = (id: string, critical: boolean, value: Buffer): Buffer =>
    element(Tag.Sequence, objectId(id), ...(critical ? [isTrue] : []), element(Tag.OctetString, value));
  // A DER BIT STRING starts with the number of its unused trailing bits.
  const unused = Math.clz32(keyUsage & -keyUsage) ^ 31;
  return [
    extension("2.5.29.15", true, element(Tag.BitString, Buffer.from([unused, keyUsage]))),
    ...(purposes.length === 0 ? [] : [extension("2.5.29.37", false, element(Tag.Sequence, ...purposes.map(objectId)))]),
    extension("2.5.29.19", true, element(Tag.Sequence, ...(isCa ? [isTrue] : []))),
    extension("2.5.29.14", false, element(Tag.OctetString, keyIdOf(publicKey))),
    // The authority key identifier has only the key ID and no serial number, so that it matches every reissued
    // certificate of that CA.
    extension("2.5.29.35", false, element(Tag.Sequence, element(0x80, keyIdOf(issuerKey)))),
    ...(hosts.length === 0
      ? []
      : [extension("2.5.29.17", false, element(Tag.Sequence, ...hosts.map(alternativeName)))]),
    ...(issuedAfter.length === 0 ? [] : [extension(DIRECTORY_ATTRIBUTES, false, issuedAfterAttribute(issuedAfter))]),
  ];
}

/**
 * Computes the key identifier. The algorithm must never change, because OpenSSL compares the result with the CA
 * certificates that clients already hold.
 */
function keyIdOf(publicKey: KeyObject): Buffer {
  const { hash } = process.getBuiltinModule("node:crypto");
  return hash("sha1", publicKey.export({ type: "spki", format: "der" }), "buffer");
}

/** Encodes a GeneralName: [2] for a DNS name, or [7] for the bytes of an IP address. */
function alternativeName(host: string): Buffer {
  const address = addressBytes(host);
  return address === null ? element(0x82, latin(host)) : element(0x87, address);
}

/** Encodes a time. UTCTime has a two-digit year and ends in 2049, so later times use GeneralizedTime. */
function time(ms: number): Buffer {
  const digits = `${new Date(ms).toISOString().replace(/[-:T]|\.\d+Z$/g, "")}Z`;
  return Number(digits.slice(0, 4)) < 2050
    ? element(Tag.UtcTime, latin(digits.slice(2)))
    : element(Tag.GeneralizedTime, latin(digits));
}

/** A BIT STRING without unused bits. */
function bitString(bytes: Buffer): Buffer {
  return element(Tag.BitString, Buffer.from([0]), bytes);
}

function latin(text: string): Buffer {
  return Buffer.from(text, "latin1");
}
